import io.debezium.embedded.Connect;
import io.debezium.engine.DebeziumEngine;
import java.util.ArrayList;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Debezium's engine with a Kafka producer. Each argument is a property, name=value. Ends when its standard input closes. */
public class Relay {
  public static void main(String[] args) throws Exception {
    var properties = new Properties();
    for (var arg : args) {
      var pair = arg.split("=", 2);
      properties.setProperty(pair[0], pair[1]);
    }
    var text = new StringSerializer();
    var producer = new KafkaProducer<>(Map.of("bootstrap.servers", properties.get("bootstrap.servers")), text, text);
    var engine = DebeziumEngine.create(Connect.class)
        .using(properties)
        .using((success, message, error) -> {
          System.err.println(message);
          Runtime.getRuntime().halt(1);
        })
        .notifying((events, committer) -> {
          var confirmations = new ArrayList<Future<?>>();
          for (var event : events) {
            var routed = event.value();
            var record = new ProducerRecord<>(routed.topic(), (String) routed.key(), (String) routed.value());
            for (var header : routed.headers()) record.headers().add(header.key(), String.valueOf(header.value()).getBytes());
            confirmations.add(producer.send(record));
          }
          producer.flush();
          try {
            for (var confirmation : confirmations) confirmation.get();
          } catch (ExecutionException error) {
            throw new IllegalStateException(error);
          }
          for (var event : events) committer.markProcessed(event);
          committer.markBatchFinished();
        })
        .build();
    new Thread(engine).start();
    System.in.read();
    Runtime.getRuntime().halt(0);
  }
}
