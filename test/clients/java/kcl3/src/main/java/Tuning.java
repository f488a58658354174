import software.amazon.kinesis.coordinator.CoordinatorConfig;
import software.amazon.kinesis.leases.LeaseManagementConfig;

/** The settings that differ between KCL 2 and KCL 3. */
final class Tuning {
    /** With the system property disableWorkerMetrics, a worker does not ask EC2's metadata service about its machine. */
    static LeaseManagementConfig workerMetrics(LeaseManagementConfig c) {
        c.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(Boolean.getBoolean("disableWorkerMetrics"));
        return c;
    }

    /**
     * In KCL 3 one worker, the leader, assigns the leases by the load that the workers report. Here workers report every
     * few seconds, and replace a dead leader as quickly.
     */
    static LeaseManagementConfig shortTimes(LeaseManagementConfig c) {
        c.workerUtilizationAwareAssignmentConfig()
                .inMemoryWorkerMetricsCaptureFrequencyMillis(500).workerMetricsReporterFreqInMillis(2000);
        return c.leaseAssignmentIntervalMillis(4000L)
                .dynamoDbLockBasedLeaderLeaseDurationInMillis(6000)
                .dynamoDbLockBasedLeaderHeartbeatPeriodInMillis(2000);
    }

    /** Sets the phase of a migration from the system properties clientVersion and oneTable. KCL 3.4 lacks oneTable's setter. */
    static CoordinatorConfig migration(CoordinatorConfig c) {
        c.clientVersionConfig(CoordinatorConfig.ClientVersionConfig.valueOf(
                "CLIENT_VERSION_CONFIG_" + System.getProperty("clientVersion", "3X")));
        return Boolean.getBoolean("oneTable") ? c.migrateAllEntitiesToLeaseTable(true) : c;
    }
}
