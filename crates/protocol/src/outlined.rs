//! Copies of the reader's and the writer's methods that are never inlined. The generated code of infrequent messages
//! calls these, which keeps the binary small.

use chronik_base::Uuid;

use crate::{DecodeError, Reader, Str, Writer};

macro_rules! outlined {
    ($($name:ident = $method:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        $(
            #[inline(never)]
            pub(crate) fn $name(&mut self, $($argument: $type),*) $(-> $result)? {
                self.$method($($argument),*)
            }
        )*
    };
}

impl Reader {
    outlined! {
        cold_string = string(flexible: bool, field: &'static str) -> Result<Str, DecodeError>;
        cold_nullable_string = nullable_string(flexible: bool, field: &'static str) -> Result<Option<Str>, DecodeError>;
        cold_skip_tags = skip_tags(flexible: bool, field: &'static str) -> Result<(), DecodeError>;
    }
}

impl Writer {
    outlined! {
        cold_bool = bool(value: bool);
        cold_i8 = i8(value: i8);
        cold_i16 = i16(value: i16);
        cold_i32 = i32(value: i32);
        cold_i64 = i64(value: i64);
        cold_uuid = uuid(value: Uuid);
        cold_length = length(flexible: bool, length: Option<usize>);
        cold_string = string(flexible: bool, value: &Str);
        cold_nullable_string = nullable_string(flexible: bool, value: Option<&Str>);
        cold_no_tags = no_tags(flexible: bool);
    }
}
