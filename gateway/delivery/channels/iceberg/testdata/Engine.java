import java.util.Map;
import org.apache.iceberg.*;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.rest.RESTCatalog;

/** Changes a table with Iceberg's Java library. engines.py calls it. */
class Engine {
  public static void main(String[] args) {
    RESTCatalog catalog = new RESTCatalog();
    catalog.initialize("lake", Map.of("uri", args[0], "io-impl", "org.apache.iceberg.aws.s3.S3FileIO",
        "s3.endpoint", args[1], "s3.path-style-access", "true"));
    Table table = catalog.loadTable(TableIdentifier.parse(args[2]));
    if (args.length == 3) {
      table.rewriteManifests().clusterBy(file -> 0).commit();
      table.expireSnapshots().expireOlderThan(Long.MAX_VALUE).retainLast(1).commit();
    } else { // the arguments are the path, size and hour of a file with one position delete
      PartitionData hour = new PartitionData(table.spec().partitionType());
      hour.set(0, Integer.parseInt(args[5]));
      table.newRowDelta().addDeletes(FileMetadata.deleteFileBuilder(table.spec()).ofPositionDeletes().withPath(args[3])
          .withFileSizeInBytes(Long.parseLong(args[4])).withPartition(hour).withRecordCount(1).build()).commit();
    }
    System.exit(0);
  }
}
