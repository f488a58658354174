import java.nio.charset.StandardCharsets;

import org.apache.spark.SparkConf;
import org.apache.spark.storage.StorageLevel;
import org.apache.spark.streaming.Durations;
import org.apache.spark.streaming.api.java.JavaDStream;
import org.apache.spark.streaming.api.java.JavaStreamingContext;
import org.apache.spark.streaming.kinesis.KinesisInitialPositions;
import org.apache.spark.streaming.kinesis.KinesisInputDStream;
import scala.reflect.ClassTag;

/**
 * A Spark Streaming job that reads the stream STREAM, and prints "value DATA" for each record. It exits when its standard
 * input is closed.
 *
 * <p>ENDPOINT applies to Kinesis only. The KCL sends its leases and metrics to AWS, unless the class path has the file
 * endpoints.json that docs/reference/libraries.md describes.
 */
public final class Job {
    public static void main(String[] args) throws Exception {
        if (Job.class.getResource("/com/amazonaws/partitions/override/endpoints.json") == null) {
            throw new IllegalStateException("endpoints.json is not on the class path, so the KCL would call AWS");
        }
        SparkConf settings = new SparkConf()
                .setAppName(System.getenv("APPLICATION"))
                .setMaster("local[2]") // the receiver occupies one thread
                .set("spark.driver.host", "127.0.0.1")
                .set("spark.ui.enabled", "false");
        JavaStreamingContext spark = new JavaStreamingContext(settings, Durations.seconds(2));
        KinesisInputDStream<byte[]> records = KinesisInputDStream.builder()
                .streamingContext(spark)
                .endpointUrl(System.getenv("ENDPOINT"))
                .regionName("us-east-1")
                .streamName(System.getenv("STREAM"))
                .initialPosition(new KinesisInitialPositions.TrimHorizon())
                .checkpointAppName(System.getenv("APPLICATION"))
                .storageLevel(StorageLevel.MEMORY_ONLY())
                .build();
        JavaDStream.fromDStream(records, ClassTag.apply(byte[].class)).foreachRDD(batch -> {
            for (byte[] data : batch.collect()) {
                System.out.println("value " + new String(data, StandardCharsets.UTF_8));
            }
        });
        spark.start();
        System.in.readAllBytes(); // until it is closed
        // Process the records that are already checkpointed. In a shutdown hook, the local executor would stop first.
        spark.stop(true, true);
        System.exit(0);
    }
}
