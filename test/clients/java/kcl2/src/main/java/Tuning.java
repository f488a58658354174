import software.amazon.kinesis.coordinator.CoordinatorConfig;
import software.amazon.kinesis.leases.LeaseManagementConfig;

/** The settings that differ between KCL 2 and KCL 3. */
final class Tuning {
    /** Does nothing: KCL 2 has no worker metrics. */
    static LeaseManagementConfig workerMetrics(LeaseManagementConfig c) {
        return c;
    }

    /** Does nothing: the setters that Worker uses for both versions are enough here. */
    static LeaseManagementConfig shortTimes(LeaseManagementConfig c) {
        return c;
    }

    /** Does nothing: KCL 2 has no migrations. */
    static CoordinatorConfig migration(CoordinatorConfig c) {
        return c;
    }
}
