import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Random;
import java.util.TreeMap;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.common.record.internal.MemoryRecords;

/**
 * Writes samples.txt: messages that Apache Kafka's own codec encoded, with a random value in every untagged field. Each
 * input line starts with a message name and a version. To add a sample, append such a line and run:
 *
 * <pre>java -cp 'KAFKA/libs/*' Samples.java &lt; samples.txt &gt; new.txt &amp;&amp; mv new.txt samples.txt</pre>
 */
public class Samples {
    public static void main(String[] arguments) throws Exception {
        for (String line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            String[] words = line.split(" ");
            Class<?> message = Class.forName("org.apache.kafka.common.message." + words[0] + "Data");
            Schema schema = ((Schema[]) message.getField("SCHEMAS").get(null))[Integer.parseInt(words[1])];
            Object value = value(schema, new Random(words[0].hashCode()));
            ByteBuffer bytes = ByteBuffer.allocate(schema.sizeOf(value));
            schema.write(bytes, value);
            System.out.println(words[0] + " " + words[1] + " " + HexFormat.of().formatHex(bytes.array()));
        }
    }

    private static Object value(Type type, Random random) {
        if (type instanceof Schema schema) {
            Struct struct = new Struct(schema);
            for (var field : schema.fields()) {
                struct.set(field, value(field.def.type, random));
            }
            return struct;
        }
        if (type instanceof TaggedFields) {
            return new TreeMap<Integer, Object>();
        }
        if (type.isArray()) {
            return new Object[] {value(type.arrayElementType().get(), random)};
        }
        return switch (type.toString().replace("COMPACT_", "").replace("NULLABLE_", "")) {
            case "BOOLEAN" -> true;
            case "INT8" -> (byte) random.nextInt();
            case "INT16" -> (short) random.nextInt();
            case "UINT16" -> random.nextInt(1 << 16);
            case "INT32" -> random.nextInt();
            case "INT64" -> random.nextLong();
            case "UUID" -> new Uuid(random.nextLong(), random.nextLong());
            case "STRING" -> Integer.toString(random.nextInt(1 << 16), 36);
            case "BYTES" -> ByteBuffer.wrap(new byte[] {1, 2, 3});
            case "RECORDS" -> MemoryRecords.readableRecords(ByteBuffer.wrap(new byte[] {1, 2, 3}));
            default -> throw new IllegalArgumentException("no value for type " + type);
        };
    }
}
