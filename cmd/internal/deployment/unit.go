package deployment

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"shardstream/internal/lazy"
)

// Unit is the state and the definition of a systemd unit, including its drop-in files.
type Unit struct {
	Running      bool // or about to restart
	Disabled     bool
	WrongSetting bool // the server has exited for a wrong setting, so systemd does not restart it
	// InvocationID identifies the unit's latest start. It stays the same after a failure.
	InvocationID string

	Command          // its Environment lacks the variables of EnvironmentFiles
	User             string
	Groups           []string // in addition to the user's own
	EnvironmentFiles []string
	DropIns          []string
	Writable         []string // nil if the unit makes no directory read-only
	Binds            []Bind
	// Customized means that the unit gives the server something that a startup check lacks, so a failed check proves nothing.
	Customized bool
	// DataDirUnknown means that the unit hides its data directory. With a wrapper or a variable, Args is that of the packaged unit.
	DataDirUnknown bool
	// Wrapped means that another program starts the server, and may set variables.
	Wrapped bool
}

// commandWith returns the server's command, given the content of the unit's environment files.
func (u Unit) commandWith(contentOf func(file string) string) Command {
	c := u.Command
	for _, file := range u.EnvironmentFiles {
		c.Environment = slices.Concat(c.Environment, parseEnvironment(contentOf(file)))
	}
	return c
}

// Bind is an entry of BindPaths=. The server sees the machine's path Source at Target.
type Bind struct {
	Source, Target string
	Optional       bool // systemd skips the entry if Source is missing
}

// customizations lists the properties that make a Unit Customized.
var customizations = []string{
	"AmbientCapabilities", "BindPaths", "BindReadOnlyPaths", "CacheDirectory", "ExecStartPre", "LogsDirectory", "NetworkNamespacePath",
	"PassEnvironment", "RootDirectory", "RuntimeDirectory", "UnsetEnvironment",
}

var (
	execArguments     = lazy.Regexp(`argv\[\]=(.*?) ; `)
	credentialSetting = lazy.Regexp(`(?m)^\s*(Load|Set|Import)Credential`)
	listEntry         = lazy.Regexp(`"((?:[^"\\]|\\.)*)"|(\S+)`)
)

// parseUnit applies the output of "systemctl show" to the packaged unit.
func parseUnit(s service, output string) Unit {
	properties := make(map[string]string)
	var environmentFiles []string
	for line := range strings.SplitSeq(output, "\n") {
		name, value, _ := strings.Cut(line, "=")
		properties[name] = value
		if file, _, found := strings.Cut(value, " (ignore_errors="); found && name == "EnvironmentFiles" {
			environmentFiles = append(environmentFiles, file)
		}
	}
	list := func(name string) (entries []string) {
		for _, m := range listEntry().FindAllStringSubmatch(properties[name], -1) {
			entries = append(entries, quotedEscape().ReplaceAllString(m[1], "$1")+m[2])
		}
		return entries
	}

	u, state := s.packagedUnit(), properties["ActiveState"]
	u.Running = state != "inactive" && state != "failed"
	u.Disabled = properties["UnitFileState"] == "disabled" || properties["LoadState"] == "masked"
	u.WrongSetting = state == "failed" && properties["ExecMainStatus"] == "78"
	u.InvocationID = properties["InvocationID"]
	command := execArguments().FindStringSubmatch(properties["ExecStart"])
	if command == nil { // as for a masked unit
		return u
	}
	u.User, u.Groups = cmp.Or(properties["User"], "root"), append(list("Group"), list("SupplementaryGroups")...)
	u.WorkingDir = strings.TrimLeft(properties["WorkingDirectory"], "!-~")
	u.Environment, u.EnvironmentFiles, u.DropIns = list("Environment"), environmentFiles, list("DropInPaths")
	u.Customized = slices.ContainsFunc(customizations, func(name string) bool { return properties[name] != "" }) ||
		properties["DynamicUser"] == "yes" && properties["StateDirectory"] != ""
	program, args, _ := strings.Cut(command[1], " ")
	u.Wrapped = path.Base(program) != "shardstream"
	if !u.Wrapped && !strings.Contains(args, "$") {
		u.Args = strings.Fields(args)
	} else {
		u.Customized, u.DataDirUnknown = true, true
	}
	for _, entry := range list("BindPaths") {
		paths, optional := strings.CutPrefix(entry, "-")
		if fields := strings.Split(paths, ":"); len(fields) > 1 {
			u.Binds = append(u.Binds, Bind{Source: fields[0], Target: fields[1], Optional: optional})
		}
	}
	if properties["ProtectSystem"] == "strict" {
		u.Writable = []string{"/tmp", "/var/tmp", "/dev/shm"}
		for _, dir := range list("ReadWritePaths") {
			u.Writable = append(u.Writable, strings.TrimLeft(dir, "-+"))
		}
		for _, dir := range list("StateDirectory") {
			u.Writable = append(u.Writable, path.Join("/var/lib", dir))
		}
	}
	return u
}
