import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Properties;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.apache.kafka.connect.data.Struct;

/**
 * Debezium's engine with a consumer that only adds up its rows. A line of input with properties, name=value and separated by tabs,
 * starts an engine, and an empty line closes it. The process ends with its input.
 */
public class Consumer {
  /** The digest of stage.ts. */
  static long rows, sum;
  static long marker;

  public static void main(String[] args) throws Exception {
    Logger.getLogger("").setLevel(Level.WARNING);
    var input = new BufferedReader(new InputStreamReader(System.in));
    System.out.println("stopped");
    for (String line; (line = input.readLine()) != null; ) {
      var properties = new Properties();
      for (var property : line.split("\t")) {
        var pair = property.split("=", 2);
        properties.setProperty(pair[0], pair[1]);
      }
      rows = Long.parseLong((String) properties.remove("rows"));
      sum = Long.parseLong((String) properties.remove("sum"));
      marker = 0;
      var engine = engineOf(properties);
      var thread = new Thread(engine);
      thread.start();
      if (input.readLine() == null) break;
      engine.close();
      thread.join();
      System.out.println("stopped");
    }
    Runtime.getRuntime().halt(0);
  }

  static DebeziumEngine<?> engineOf(Properties properties) {
    return DebeziumEngine.create(Connect.class)
        .using(properties)
        .using((success, message, error) -> {
          if (success) return;
          System.err.println(message);
          Runtime.getRuntime().halt(1);
        })
        .notifying((events, committer) -> {
          for (var event : events) {
            if (event.value().value() instanceof Struct change && change.schema().field("after") != null) add(change);
            committer.markProcessed(event);
          }
          System.out.println(rows + " " + sum + " " + marker);
          committer.markBatchFinished();
        })
        .build();
  }

  static void add(Struct change) {
    var before = change.getStruct("before");
    var after = change.getStruct("after");
    long id = after.getInt32("id");
    if (before == null) rows++;
    sum += id * (after.getInt32("amount") - (before == null ? 0 : before.getInt32("amount")));
    if (change.getStruct("source").getString("table").equals("marker")) marker = Math.max(marker, id);
  }
}
