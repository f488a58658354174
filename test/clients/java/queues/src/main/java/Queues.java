import java.time.Duration;
import java.time.Instant;
import java.util.List;

import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.*;

/**
 * Calls the twelve operations of queues in CBOR. The argument is the client to use, sync or async. The server's stream
 * "jobs" is empty.
 */
@SuppressWarnings("unchecked") // the SDK's builders take generic varargs
public final class Queues {
    private static final SdkBytes DATA = SdkBytes.fromByteArray(new byte[] {0, 1, -128, -1});

    private static KinesisClient kinesis;
    private static String arn;

    public static void main(String[] args) {
        kinesis = args[0].equals("sync") ? Clients.sync() : Clients.blocking(Clients.async());
        var stream = kinesis.describeStreamSummary(r -> r.streamName("jobs")).streamDescriptionSummary();
        arn = kinesis.createQueue(r -> r.queueName("q").streamConfigurationList(s -> s.streamARN(stream.streamARN())
                .startingPosition(p -> p.type("AT_TIMESTAMP").timestamp(stream.streamCreationTimestamp()))))
                .queueDescription().queueARN();
        var attributes = QueueAttributes.builder().visibilityTimeoutSeconds(600)
                .deadLetterConfiguration(d -> d.targetType(TargetType.BUILT_IN).maxReceiveCount(1)).build();
        kinesis.updateQueue(r -> r.queueARN(arn).queueAttributes(attributes));
        var queue = kinesis.describeQueue(r -> r.queueARN(arn)).queueDescription();
        Check.that(queue.queueAttributes().equals(attributes) && recent(queue.queueCreationTimestamp())
                && recent(queue.streamConfigurationList().get(0).startingPosition().timestamp()), "description", queue);
        var listed = kinesis.listQueues(r -> r.streamFilter(
                f -> f.streamARN(stream.streamARN()).streamCreationTimestamp(stream.streamCreationTimestamp())));
        Check.that(one(listed.queueSummaries()).queueARN().equals(arn), "list", listed);

        one(kinesis.updateDeadLetterQueueRecordsVisibility(
                r -> r.queueARN(arn).entries(e -> e.receiptHandle(makeDeadLetter()).visibilityTimeoutSeconds(0))).successful());
        one(kinesis.restoreDeadLetterQueueRecords(r -> r.queueARN(arn).entries(e -> e.receiptHandle(receiveDead(3)))).successful());
        var mixed = kinesis.acknowledgeQueueRecords(
                r -> r.queueARN(arn).entries(e -> e.receiptHandle(receive()), e -> e.receiptHandle("bad")));
        one(mixed.successful());
        Check.that(one(mixed.failed()).errorCode().equals("InvalidArgumentException"), "bad handle", mixed);
        one(kinesis.acknowledgeDeadLetterQueueRecords(r -> r.queueARN(arn).entries(e -> e.receiptHandle(makeDeadLetter()))).successful());

        kinesis.deleteQueue(r -> r.queueARN(arn));
        Check.fails(ResourceNotFoundException.class, Queues::receive);
        Check.that(Clients.operations.stream().filter(o -> o.contains("Queue")).count() == 12, "operations", Clients.operations);
        Check.that(one(List.copyOf(Clients.contentTypes)).equals("application/x-amz-cbor-1.1"), "CBOR", Clients.contentTypes);
        System.exit(0); // the client's threads may keep the JVM running
    }

    private static String makeDeadLetter() {
        kinesis.putRecord(r -> r.streamName("jobs").partitionKey("k").data(DATA));
        one(kinesis.updateQueueRecordsVisibility(
                r -> r.queueARN(arn).entries(e -> e.receiptHandle(receive()).visibilityTimeoutSeconds(0))).successful());
        var none = kinesis.receiveQueueRecords(r -> r.queueARN(arn).waitTimeSeconds(1));
        Check.that(none.hasQueueRecords() && none.queueRecords().isEmpty(), "an empty list", none);
        return receiveDead(2);
    }

    private static String receive() {
        return handle(kinesis.receiveQueueRecords(r -> r.queueARN(arn).waitTimeSeconds(20)).queueRecords(), 1);
    }

    private static String receiveDead(int count) {
        return handle(kinesis.receiveDeadLetterQueueRecords(r -> r.queueARN(arn).waitTimeSeconds(20)).queueRecords(), count);
    }

    private static String handle(List<QueueRecord> records, int count) {
        QueueRecord r = one(records);
        Check.that(r.data().equals(DATA) && r.partitionKey().equals("k") && r.receiveCount() == count
                && recent(r.approximateArrivalTimestamp()) && recent(r.firstReceiveTimestamp()), "record", r);
        return r.receiptHandle();
    }

    private static boolean recent(Instant time) {
        return Duration.between(time, Instant.now()).toHours() == 0;
    }

    private static <T> T one(List<T> list) {
        Check.that(list.size() == 1, "want one entry", list);
        return list.get(0);
    }
}
