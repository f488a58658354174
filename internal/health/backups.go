package health

// backups reports the locations whose last backup has failed.
func (x *examiner) backups() {
	for _, n := range x.v.Meta.Cluster.GetBackups() {
		if n.Problem != "" {
			x.find(Note, "repair the cause, and run the backup again", "the last backup to %s has failed: %s", n.Location, n.Problem)
		}
	}
}
