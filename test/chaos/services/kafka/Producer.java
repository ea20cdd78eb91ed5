// A transactional producer. Each line of its input is one transaction: `commit|abort topic key=value ...`. It answers with
// `partition:offset` for each record.
import java.io.*;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

public class Producer {
  public static void main(String[] args) throws Exception {
    Map<String, Object> settings =
        Map.of("bootstrap.servers", args[0], "transactional.id", args[1], "metadata.max.age.ms", "5000");
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    producer.initTransactions();
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] words = line.split(" ");
      List<Future<RecordMetadata>> sent = new ArrayList<>();
      producer.beginTransaction();
      for (int at = 2; at < words.length; at++) {
        String[] pair = words[at].split("=");
        sent.add(producer.send(new ProducerRecord<>(words[1], pair[0], pair[1])));
      }
      var places = new StringJoiner(" ");
      for (var one : sent) places.add(one.get().partition() + ":" + one.get().offset());
      if (words[0].equals("commit")) producer.commitTransaction();
      else producer.abortTransaction();
      System.out.println(places);
    }
    Runtime.getRuntime().halt(0);
  }
}
