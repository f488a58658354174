import java.net.URI;

import org.apache.camel.CamelContext;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.aws2.kinesis.Kinesis2Constants;
import org.apache.camel.impl.DefaultCamelContext;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;

/**
 * A Camel route that copies the stream STREAM to the stream COPY, and prints "value DATA" for each record. It reads with
 * the KCL if the property kcl is true. It exits when its standard input is closed.
 */
public final class Routes extends RouteBuilder {
    private static final URI ENDPOINT = URI.create(System.getenv("ENDPOINT"));
    private static final String CLIENT = "region=us-east-1&useDefaultCredentialsProvider=true"
            + "&overrideEndpoint=true&uriEndpointOverride=" + ENDPOINT;

    public static void main(String[] args) throws Exception {
        CamelContext camel = new DefaultCamelContext();
        // Without these two clients, Camel sends the KCL's leases and metrics to AWS.
        camel.getRegistry().bind("leases",
                DynamoDbAsyncClient.builder().endpointOverride(ENDPOINT).region(Region.US_EAST_1).build());
        camel.getRegistry().bind("metrics",
                CloudWatchAsyncClient.builder().endpointOverride(ENDPOINT).region(Region.US_EAST_1).build());
        camel.addRoutes(new Routes());
        camel.start();
        System.in.readAllBytes(); // until it is closed
        System.exit(0);
    }

    @Override
    public void configure() {
        String consumer = Boolean.getBoolean("kcl")
                ? "useKclConsumers=true&asyncClient=true&dynamoDbAsyncClient=#leases&cloudWatchAsyncClient=#metrics"
                        + "&applicationName=" + System.getenv("APPLICATION")
                : "iteratorType=TRIM_HORIZON&maxResultsPerRequest=1000&shardClosed=silent";
        from("aws2-kinesis:" + System.getenv("STREAM") + "?" + consumer + "&" + CLIENT)
                .convertBodyTo(String.class)
                .process(exchange -> System.out.println("value " + exchange.getIn().getBody()))
                .removeHeader(Kinesis2Constants.SEQUENCE_NUMBER) // the producer would send it as SequenceNumberForOrdering
                .to("aws2-kinesis:" + System.getenv("COPY") + "?" + CLIENT);
    }
}
