package cli

// StartupCheckFlag makes a broker or a gateway print a StartupReport as JSON, run its startup checks, and exit.
const StartupCheckFlag = "--startup-check"

// StartupReport has the effective settings that 'cluster install' needs from a server. Both run the same binary.
type StartupReport struct {
	AdminAddress string   // empty if the admin port is off
	AuditFile    string   // empty unless the audit log is a file
	Reloaded     []string // the files and directories whose changes need no restart
}
