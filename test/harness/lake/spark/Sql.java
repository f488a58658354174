import org.apache.spark.sql.SparkSession;

/** Runs each argument as SQL, and prints one line with its rows or its error. System properties name the catalogs. */
class Sql {
  public static void main(String[] statements) {
    SparkSession spark = SparkSession.builder().master("local[1]")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
        .config("spark.ui.enabled", false)
        .config("spark.sql.shuffle.partitions", 1)
        .getOrCreate();
    spark.sparkContext().setLogLevel("ERROR");
    for (String statement : statements) {
      Object result;
      try {
        result = spark.sql(statement).collectAsList();
      } catch (Exception e) {
        result = e;
      }
      System.out.println(result.toString().replace('\n', ' '));
    }
    System.exit(0);
  }
}
