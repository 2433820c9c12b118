import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

/**
 * Prints one seeded case per line: the rules, a principal and Kafka's result, separated by tabs. The result is
 * "invalid" for the rules, "rejected" for the principal, or "=" and the user name.
 */
public class KafkaShortNames {
  private static Random random;

  private static String pick(String... choices) {
    return choices[random.nextInt(choices.length)];
  }

  private static String pattern() {
    var pattern = new StringBuilder();
    for (int count = 1 + random.nextInt(3); count > 0; count--) {
      pattern.append(pick(".*", ".*", ".*?", ".+", "^", "$", "a", "App", "[a-z]+", "[^@]*", "\\w+", "\\d*", "\\W", "\\.",
          "-", "@", "@.*", "@EXAMPLE.COM", "@PARTNER\\.ORG", "alice|bob", "e?", "l{2}", "\\S", "[A-Z]"));
    }
    return pattern.toString();
  }

  private static String rule() {
    if (random.nextInt(6) == 0) return "DEFAULT";
    int count = 1 + random.nextInt(2);
    var rule = new StringBuilder("RULE:[" + count + ":");
    rule.append(pick("$1", "$1", "$1@$0", "$1@$0", "$" + count, "$1-$" + count, "$1/$" + count + "@$0", "x$01", "$0$1", "x"));
    rule.append("]");
    if (random.nextBoolean()) rule.append("(" + pattern() + ")");
    switch (random.nextInt(4)) {
      case 0 -> rule.append("s/" + pattern() + "/" + pick("", "", "x", "$0$0", "\\$", "\\@") + "/" + pick("", "g"));
      case 1 -> rule.append("s/(" + pattern() + ")(" + pattern() + ")/" + pick("$1", "$2", "$2.$1", "$12") + "/" + pick("", "g"));
      case 2 -> rule.append("s/@.*//");
      default -> { }
    }
    rule.append(pick("", "", "", "/", "L", "/L", "U", "/U"));
    return random.nextInt(30) > 0 ? rule.toString() : pick("default", "DEFAULT/L", rule + "X", rule + "/LU", rule + "//L",
        "RULE:[:$1]", "RULE:[+1:$1]", "RULE:[1:$1", "RULE:[1:$1]((a|b))", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/b", "RULE:$1");
  }

  private static String principal() {
    return pick("alice", "bob", "App-01", "kafka", "a.b", "Zo\u00eb", "stra\u00dfe", "host$", "a\\@b", "all ill")
        + pick("", "", "", "/node1.example.com", "/Admin", "/", "/a/b")
        + "@" + pick("EXAMPLE.COM", "EXAMPLE.COM", "PARTNER.ORG", "example.com", "EXAMPLE.COM.ORG");
  }

  private static String result(List<String> rules, String principal) {
    KerberosShortNamer namer;
    try {
      namer = KerberosShortNamer.fromUnparsedRules("EXAMPLE.COM", rules);
    } catch (IllegalArgumentException error) {
      return "invalid";
    }
    try {
      return "=" + namer.shortName(KerberosName.parse(principal));
    } catch (Exception error) {
      return "rejected";
    }
  }

  public static void main(String[] arguments) {
    var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
    random = new Random(1);
    for (int left = Integer.parseInt(arguments[0]); left > 0; left--) {
      var rules = new ArrayList<String>();
      for (int count = 1 + random.nextInt(4); count > 0; count--) rules.add(rule());
      var principal = principal();
      out.println(String.join(",", rules) + "\t" + principal + "\t" + result(rules, principal));
    }
    out.flush();
  }
}
