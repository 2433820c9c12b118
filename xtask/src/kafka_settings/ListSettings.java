import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.server.config.AbstractKafkaConfig;
import org.apache.kafka.server.config.DynamicBrokerConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Prints one tab-separated line per setting of the Kafka on the class path: scope, name, type, default, range, and whether it can be altered. */
public final class ListSettings {
    private ListSettings() {
    }

    public static void main(String[] arguments) {
        Map<String, ConfigDef.ConfigKey> topic = LogConfig.configKeys();
        print("topic", topic, topic.keySet());
        print("broker", AbstractKafkaConfig.CONFIG_DEF.configKeys(), DynamicBrokerConfig.ALL_DYNAMIC_CONFIGS);
    }

    private static void print(String scope, Map<String, ConfigDef.ConfigKey> keys, Set<String> alterable) {
        for (ConfigDef.ConfigKey key : new TreeMap<>(keys).values()) {
            if (key.internalConfig) {
                continue;
            }
            String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            System.out.println(String.join("\t", scope, key.name, key.type.toString(),
                value == null ? "none" : "=" + value, String.valueOf(key.validator),
                alterable.contains(key.name) ? "alterable" : "fixed"));
        }
    }
}
