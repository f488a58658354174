package health

import (
	"time"

	"shardstream/metadata"
)

// backups reports the locations whose backups fail, are too old, or are shared with another cluster.
// The findings are only notes, because a rolling update waits for a healthy cluster.
func (x *examiner) backups() {
	const orForget = "; if the location is no longer used: shardstream backup LOCATION --forget"
	nowMs := time.Now().Add(-x.v.ClockAhead).UnixMilli() // the metadata's time can be minutes old
	for _, n := range x.v.Meta.Cluster.GetBackups() {
		age, limit := metadata.BackupAge(n, nowMs), n.Outcome.GetMaxAgeMs()
		if problem := n.Outcome.GetProblem(); problem != "" {
			x.noteTopic("backup", "fix the cause, and run the backup again"+orForget,
				"the last backup to %s has failed: %s", n.Location, problem)
		} else if limit > 0 && age.Milliseconds() > limit {
			x.noteTopic("backup", "check the job that runs the backups"+orForget,
				"%s has had no complete backup for %v", n.Location, age.Round(time.Minute))
		}
		if n.ByOlderRelease {
			x.noteTopic("backup",
				"upgrade the machine that runs the backups, and restore only with the brokers' release or a later one"+orForget,
				"the backups to %s run an older release than the brokers, and a restore with that release can lose settings", n.Location)
		}
		if rival := n.Outcome.GetRival(); rival != "" {
			x.noteTopic("backup", "give each cluster its own location; see 'shardstream restore LOCATION --list --long'",
				"cluster %s also backs up to %s", rival, n.Location)
		}
	}
}
