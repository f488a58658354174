import java.nio.charset.StandardCharsets;

import org.apache.beam.sdk.Pipeline;
import org.apache.beam.sdk.PipelineResult;
import org.apache.beam.sdk.io.aws2.kinesis.KinesisIO;
import org.apache.beam.sdk.io.aws2.kinesis.KinesisRecord;
import org.apache.beam.sdk.options.PipelineOptionsFactory;
import org.apache.beam.sdk.transforms.MapElements;
import org.apache.beam.sdk.values.TypeDescriptors;
import software.amazon.kinesis.common.InitialPositionInStream;

/**
 * A Beam pipeline that copies the stream STREAM to the stream COPY, and prints "value DATA" for each record. It polls, or
 * subscribes with the ARN in the property consumer if RETRIEVAL is fanout. It exits when its standard input is closed,
 * or with status 1 when the pipeline fails.
 */
public final class Copy {
    public static void main(String[] args) throws Exception {
        Pipeline pipeline = Pipeline.create(PipelineOptionsFactory.fromArgs(
                "--endpoint=" + System.getenv("ENDPOINT"), "--awsRegion=us-east-1",
                "--blockOnRun=false", "--targetParallelism=1",
                // Otherwise the direct runner closes the reader after about 200 records, which can take 30 seconds.
                "--experiments=use_sdf_read").create());
        KinesisIO.Read read = KinesisIO.read()
                .withStreamName(System.getenv("STREAM"))
                .withInitialPositionInStream(InitialPositionInStream.TRIM_HORIZON);
        if (System.getenv("RETRIEVAL").equals("fanout")) {
            read = read.withConsumerArn(System.getProperty("consumer"));
        }
        pipeline.apply(read)
                .apply(MapElements.into(TypeDescriptors.strings()).via(Copy::print))
                .apply(KinesisIO.<String>write()
                        .withStreamName(System.getenv("COPY"))
                        .withPartitioner(value -> value)
                        .withSerializer(value -> value.getBytes(StandardCharsets.UTF_8))
                        .withRecordAggregationDisabled());
        PipelineResult running = pipeline.run();
        new Thread(() -> {
            try {
                running.waitUntilFinish();
            } catch (RuntimeException e) {
                e.printStackTrace();
            }
            System.exit(1);
        }).start();
        System.in.readAllBytes(); // until it is closed
        System.exit(0);
    }

    private static String print(KinesisRecord record) {
        String value = new String(record.getDataAsBytes(), StandardCharsets.UTF_8);
        System.out.println("value " + value);
        return value;
    }
}
