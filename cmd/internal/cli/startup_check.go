package cli

// StartupCheckFlag makes a server run its startup checks, and exit. A broker or a gateway first prints a StartupReport as JSON.
const StartupCheckFlag = "--startup-check"

// StartupReport has the effective settings that 'cluster install' needs from a server. Both run the same binary.
type StartupReport struct {
	AdminAddress string   // empty if the admin port is off
	AuditFile    string   // empty unless the audit log is a file
	Reloaded     []string // the files and directories whose changes need no restart
}
