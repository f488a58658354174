import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;
import software.amazon.kinesis.producer.UserRecordResult;

/**
 * Puts about 100 user records a second into STREAM with the KPL, until its standard input is closed. Their values are value-0,
 * value-1 and so on. It prints "put COUNT" once all are stored, and fails if the KPL has given one up.
 *
 * <p>ENDPOINT is the server's address with TLS, and TRUST the file with its certificate.
 */
public final class SteadyProducer {
    public static void main(String[] args) throws Exception {
        URI endpoint = URI.create(System.getenv("ENDPOINT"));
        KinesisProducer producer = new KinesisProducer(new KinesisProducerConfiguration()
                .setRegion("us-east-1").setCaCertFile(System.getenv("TRUST")).setMetricsLevel("none")
                .setRecordTtl(120_000) // the default of 30 s is too short for a loaded machine
                .setKinesisEndpoint(endpoint.getHost()).setKinesisPort(endpoint.getPort())
                .setCloudwatchEndpoint(endpoint.getHost()).setCloudwatchPort(endpoint.getPort())
                .setStsEndpoint(endpoint.getHost()).setStsPort(endpoint.getPort()));
        CompletableFuture<Void> closed = new CompletableFuture<>();
        Thread.ofVirtual().start(() -> {
            try {
                System.in.readAllBytes();
                closed.complete(null);
            } catch (java.io.IOException e) {
                closed.completeExceptionally(e);
            }
        });
        List<Future<UserRecordResult>> results = new ArrayList<>();
        while (!closed.isDone()) {
            int i = results.size();
            results.add(producer.addUserRecord(System.getenv("STREAM"), "key-" + i % 40,
                    ByteBuffer.wrap(("value-" + i).getBytes(StandardCharsets.UTF_8))));
            Thread.sleep(10);
        }
        int status = 0;
        try {
            for (Future<UserRecordResult> result : results) {
                result.get(); // throws if the put has failed
            }
            System.out.println("put " + results.size());
        } catch (Exception e) {
            e.printStackTrace();
            status = 1;
        }
        producer.destroy();
        System.exit(status);
    }
}
