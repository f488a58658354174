import java.io.PrintStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

import com.google.common.util.concurrent.Uninterruptibles;
import software.amazon.awssdk.arns.Arn;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.awssdk.services.kinesis.model.StreamDescriptionSummary;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.common.StreamConfig;
import software.amazon.kinesis.common.StreamIdentifier;
import software.amazon.kinesis.coordinator.CoordinatorConfig;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.exceptions.KinesisClientLibException;
import software.amazon.kinesis.leases.LeaseManagementConfig;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.processor.FormerStreamsLeasesDeletionStrategy;
import software.amazon.kinesis.processor.MultiStreamTracker;
import software.amazon.kinesis.processor.RecordProcessorCheckpointer;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.processor.StreamTracker;
import software.amazon.kinesis.retrieval.KinesisClientRecord;
import software.amazon.kinesis.retrieval.RetrievalConfig;
import software.amazon.kinesis.retrieval.fanout.FanOutConfig;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/**
 * One worker of a consumer application built with the KCL. It prints what it does, one line for each event:
 *
 * <pre>
 *   leased SHARD                        it starts reading the shard
 *   record SHARD NUMBER SUB KEY VALUE   it has processed a record, and checkpoints it next; SUB is the record's
 *                                       position in an aggregated record, 0 for others
 *   batch SIZE MILLIS_BEHIND            only with the system property workMillis: it has spent that long on a batch
 *   ended SHARD                         it has read the closed shard to its end, and checkpointed that
 *   lost SHARD                          another worker has taken the shard over
 * </pre>
 *
 * It exits when its standard input is closed. The library logs to standard error.
 *
 * <p>Its settings are environment variables. ENDPOINT and DYNAMODB are the addresses of the two services; STREAM,
 * APPLICATION and WORKER are names; RETRIEVAL is polling or fanout. Timeouts are short, so that within seconds the other
 * workers take the leases of one that was killed. If DEFAULTS is set, the library keeps all its default settings instead.
 * With the system property multiStream, STREAM is a list with commas.
 */
public final class Worker {
    private static final PrintStream out = System.out;

    public static void main(String[] args) throws Exception {
        KinesisAsyncClient kinesis = KinesisClientUtil.createKinesisAsyncClient(
                KinesisAsyncClient.builder().endpointOverride(URI.create(env("ENDPOINT"))).region(Region.US_EAST_1));
        DynamoDbAsyncClient dynamo = DynamoDbAsyncClient.builder()
                .endpointOverride(URI.create(env("DYNAMODB"))).region(Region.US_EAST_1).build();
        CloudWatchAsyncClient cloudWatch = CloudWatchAsyncClient.builder()
                .endpointOverride(URI.create(env("ENDPOINT"))).region(Region.US_EAST_1).build();
        boolean defaults = System.getenv("DEFAULTS") != null;
        InitialPositionInStreamExtended start = defaults ? StreamTracker.DEFAULT_POSITION_IN_STREAM
                : InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        StreamTracker stream = Boolean.getBoolean("multiStream")
                ? severalStreams(kinesis, start) : new SingleStreamTracker(env("STREAM"), start);
        ConfigsBuilder configs = new ConfigsBuilder(
                stream, env("APPLICATION"), kinesis, dynamo, cloudWatch, env("WORKER"), Processor::new);
        RetrievalConfig retrieval = configs.retrievalConfig();
        CoordinatorConfig coordinator = configs.coordinatorConfig();
        LeaseManagementConfig leases = Tuning.workerMetrics(configs.leaseManagementConfig());
        if (!defaults) {
            retrieval.retrievalSpecificConfig(env("RETRIEVAL").equals("fanout")
                    ? new FanOutConfig(kinesis).streamName(env("STREAM")).applicationName(env("APPLICATION"))
                    : new PollingConfig(stream.isMultiStream() ? null : env("STREAM"), kinesis).idleTimeBetweenReadsInMillis(250));
            coordinator = Tuning.migration(coordinator.parentShardPollIntervalMillis(1000));
            leases = Tuning.shortTimes(leases.failoverTimeMillis(5000).shardSyncIntervalMillis(5000)
                    .leasesRecoveryAuditorExecutionFrequencyMillis(5000));
        }
        Scheduler scheduler = new Scheduler(
                configs.checkpointConfig(),
                coordinator,
                leases,
                configs.lifecycleConfig(),
                configs.metricsConfig(),
                configs.processorConfig(),
                retrieval);
        Thread run = new Thread(scheduler, "scheduler");
        run.start();
        while (System.in.read() >= 0) { // until it is closed
        }
        // startGracefulShutdown would hang in KCL 2, which then waits for shards that have ended long ago.
        scheduler.shutdown();
        run.join();
        System.exit(0); // some threads of the SDK's clients would keep the JVM running
    }

    private static MultiStreamTracker severalStreams(KinesisAsyncClient kinesis, InitialPositionInStreamExtended start) {
        List<StreamConfig> streams = new ArrayList<>();
        for (String name : env("STREAM").split(",")) {
            StreamDescriptionSummary s = kinesis.describeStreamSummary(r -> r.streamName(name)).join().streamDescriptionSummary();
            streams.add(new StreamConfig(StreamIdentifier.multiStreamInstance(
                    Arn.fromString(s.streamARN()), s.streamCreationTimestamp().getEpochSecond()), start));
        }
        return new MultiStreamTracker() {
            @Override
            public List<StreamConfig> streamConfigList() {
                return streams;
            }

            @Override
            public FormerStreamsLeasesDeletionStrategy formerStreamsLeasesDeletionStrategy() {
                return new FormerStreamsLeasesDeletionStrategy.NoLeaseDeletionStrategy();
            }
        };
    }

    private static String env(String name) {
        String value = System.getenv(name);
        if (value == null) {
            throw new IllegalArgumentException(name + " is not set");
        }
        return value;
    }

    /** Prints an event as a line of its own. The processors of several shards call this at the same time. */
    private static void say(CharSequence event) {
        synchronized (out) {
            out.append(event).append('\n').flush();
        }
    }

    private static final class Processor implements ShardRecordProcessor {
        private String shard;

        @Override
        public void initialize(InitializationInput in) {
            shard = in.shardId();
            say("leased " + shard);
        }

        @Override
        public void processRecords(ProcessRecordsInput in) {
            Long workMillis = Long.getLong("workMillis");
            if (workMillis != null) {
                Uninterruptibles.sleepUninterruptibly(workMillis, TimeUnit.MILLISECONDS);
                say("batch " + in.records().size() + " " + in.millisBehindLatest());
            }
            StringBuilder events = new StringBuilder();
            for (KinesisClientRecord r : in.records()) {
                events.append(events.length() == 0 ? "" : "\n").append("record ").append(shard).append(' ')
                        .append(r.sequenceNumber()).append(' ').append(r.subSequenceNumber()).append(' ')
                        .append(r.partitionKey()).append(' ')
                        .append(StandardCharsets.UTF_8.decode(r.data()));
            }
            if (events.length() > 0) {
                say(events);
            }
            checkpoint(in.checkpointer());
        }

        @Override
        public void leaseLost(LeaseLostInput in) {
            say("lost " + shard);
        }

        @Override
        public void shardEnded(ShardEndedInput in) {
            if (checkpoint(in.checkpointer())) {
                say("ended " + shard);
            }
        }

        @Override
        public void shutdownRequested(ShutdownRequestedInput in) {
            checkpoint(in.checkpointer());
        }

        /**
         * Returns whether the checkpoint was saved. After a failure the next checkpoint covers the same records; at the end
         * of a shard the library calls the processor again.
         */
        private boolean checkpoint(RecordProcessorCheckpointer checkpointer) {
            try {
                checkpointer.checkpoint();
                return true;
            } catch (KinesisClientLibException e) {
                System.err.println(shard + ": checkpoint: " + e);
                return false;
            }
        }
    }
}
