import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.StringJoiner;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.BinaryEncoder;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.io.JsonEncoder;
import org.apache.avro.util.RandomData;

/**
 * Reads a reader's and a writer's schema from each line. Prints the reader's schema as text, a random value
 * of it in bytes and in JSON, and its incompatibilities with the writer's schema, separated by tabs.
 */
public final class Reference {
    private Reference() {
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            StringJoiner response = new StringJoiner("\t");
            try {
                String[] texts = line.split("\t");
                Schema reader = new Schema.Parser(NameValidator.STRICT_VALIDATOR).parse(texts[0]);
                Schema writer = new Schema.Parser(NameValidator.STRICT_VALIDATOR).parse(texts[1]);
                response.add(reader.toString());
                for (Object value : new RandomData(reader, 1, 7)) {
                    response.add(bytes(reader, value)).add(json(reader, value));
                }
                SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult().getIncompatibilities()
                    .forEach(problem -> response.add(
                        String.join("|", problem.getType().name(), problem.getLocation(), problem.getMessage())));
            } catch (RuntimeException refused) {
                response.add("refused");
            }
            out.println(response);
        }
        out.flush();
    }

    private static String bytes(Schema schema, Object value) throws Exception {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        BinaryEncoder encoder = EncoderFactory.get().binaryEncoder(bytes, null);
        new GenericDatumWriter<>(schema).write(value, encoder);
        encoder.flush();
        return HexFormat.of().formatHex(bytes.toByteArray());
    }

    /** Confluent's classes write a top-level value as its own type, without the union wrapper. */
    private static String json(Schema schema, Object value) throws Exception {
        if (value == null) {
            return "null";
        }
        Schema own = schema.isUnion() ? schema.getTypes().get(GenericData.get().resolveUnion(schema, value)) : schema;
        ByteArrayOutputStream text = new ByteArrayOutputStream();
        JsonEncoder encoder = EncoderFactory.get().jsonEncoder(own, text);
        new GenericDatumWriter<>(own).write(value, encoder);
        encoder.flush();
        return text.toString(StandardCharsets.UTF_8);
    }
}
