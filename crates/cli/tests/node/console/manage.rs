//! Topics, the record editor, schemas and access.
