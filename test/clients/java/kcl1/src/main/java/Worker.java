import java.io.PrintStream;
import java.nio.charset.StandardCharsets;

import com.amazonaws.auth.DefaultAWSCredentialsProviderChain;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.services.cloudwatch.AmazonCloudWatchClientBuilder;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.InvalidStateException;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.KinesisClientLibDependencyException;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.ShutdownException;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.ThrottlingException;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.IRecordProcessorCheckpointer;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.v2.IRecordProcessor;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.InitialPositionInStream;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.KinesisClientLibConfiguration;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.ShutdownReason;
import com.amazonaws.services.kinesis.clientlibrary.types.InitializationInput;
import com.amazonaws.services.kinesis.clientlibrary.types.ProcessRecordsInput;
import com.amazonaws.services.kinesis.clientlibrary.types.ShutdownInput;
import com.amazonaws.services.kinesis.clientlibrary.types.UserRecord;
import com.amazonaws.services.kinesis.model.Record;

/**
 * One worker of a consumer application built with KCL 1, which uses the AWS SDK for Java v1. Its environment variables and
 * its output are those of the worker for KCL 2 and 3, in ../kcl.
 */
public final class Worker {
    private static final PrintStream out = System.out;

    public static void main(String[] args) throws Exception {
        KinesisClientLibConfiguration configuration = new KinesisClientLibConfiguration(
                System.getenv("APPLICATION"), System.getenv("STREAM"), new DefaultAWSCredentialsProviderChain(), System.getenv("WORKER"))
                .withKinesisEndpoint(System.getenv("ENDPOINT"))
                .withDynamoDBEndpoint(System.getenv("DYNAMODB"));
        if (System.getenv("DEFAULTS") == null) {
            configuration.withInitialPositionInStream(InitialPositionInStream.TRIM_HORIZON)
                    .withFailoverTimeMillis(5000)
                    .withShardSyncIntervalMillis(5000)
                    .withParentShardPollIntervalMillis(1000)
                    .withIdleTimeBetweenReadsInMillis(250)
                    .withLeasesRecoveryAuditorExecutionFrequencyMillis(5000);
        }
        com.amazonaws.services.kinesis.clientlibrary.lib.worker.Worker worker =
                new com.amazonaws.services.kinesis.clientlibrary.lib.worker.Worker.Builder()
                        .cloudWatchClient(AmazonCloudWatchClientBuilder.standard()
                                .withEndpointConfiguration(new EndpointConfiguration(System.getenv("ENDPOINT"), "us-east-1")).build())
                        .config(configuration).recordProcessorFactory(Processor::new).build();
        Thread run = new Thread(worker, "worker");
        run.start();
        while (System.in.read() >= 0) { // until it is closed
        }
        worker.shutdown();
        run.join();
        System.exit(0); // some threads of the SDK's clients would keep the JVM running
    }

    /** Prints an event as a line of its own. The processors of several shards call this at the same time. */
    private static void say(CharSequence event) {
        synchronized (out) {
            out.append(event).append('\n').flush();
        }
    }

    private static final class Processor implements IRecordProcessor {
        private String shard;

        @Override
        public void initialize(InitializationInput in) {
            shard = in.getShardId();
            say("leased " + shard);
        }

        @Override
        public void processRecords(ProcessRecordsInput in) {
            StringBuilder events = new StringBuilder();
            for (Record r : in.getRecords()) {
                long sub = r instanceof UserRecord ? ((UserRecord) r).getSubSequenceNumber() : 0;
                events.append(events.length() == 0 ? "" : "\n").append("record ").append(shard).append(' ')
                        .append(r.getSequenceNumber()).append(' ').append(sub).append(' ')
                        .append(r.getPartitionKey()).append(' ')
                        .append(StandardCharsets.UTF_8.decode(r.getData()));
            }
            if (events.length() > 0) {
                say(events);
                checkpoint(in.getCheckpointer());
            }
        }

        @Override
        public void shutdown(ShutdownInput in) {
            if (in.getShutdownReason() != ShutdownReason.TERMINATE) {
                say("lost " + shard);
            } else if (checkpoint(in.getCheckpointer())) {
                say("ended " + shard);
            }
        }

        /**
         * Returns whether the checkpoint was saved. After a failure the next checkpoint covers the same records; at the end
         * of a shard the library calls the processor again.
         */
        private boolean checkpoint(IRecordProcessorCheckpointer checkpointer) {
            try {
                checkpointer.checkpoint();
                return true;
            } catch (InvalidStateException | KinesisClientLibDependencyException | ShutdownException | ThrottlingException e) {
                System.err.println(shard + ": checkpoint: " + e);
                return false;
            }
        }
    }
}
