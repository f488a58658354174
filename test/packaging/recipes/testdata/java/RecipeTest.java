import static org.junit.jupiter.api.Assertions.assertEquals;

import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.io.TempDir;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.protocols.jsoncore.JsonNode;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.kinesis.KinesisClient;

// recipe: JUnit

class RecipeTest extends WithKinesis {
  @RepeatedTest(2)
  void putsIntoANewStream() {
    kinesis.createStream(r -> r.streamName("orders").shardCount(1));
    var put = kinesis.putRecord(r -> r.streamName("orders").partitionKey("a").data(SdkBytes.fromUtf8String("hello")));
    assertEquals("shardId-000000000000", put.shardId());
  }

  static void onlyCompiled() {
    // recipe: Testcontainers
  }
}
