package deployment

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"shardstream/internal/lazy"
)

// Unit is the state of a packaged systemd unit, and what its drop-in files may add.
type Unit struct {
	Running      bool // or about to restart
	Disabled     bool
	WrongSetting bool // the server has exited for a wrong setting, so systemd does not restart it
	// InvocationID identifies the unit's latest start.
	InvocationID string

	Environment []string // without the variables of the environment file
	DropIns     []string
	Writable    []string // nil if the unit makes no directory read-only
}

// unsupportedSettings lists the settings that the packaged units lack, and that could lead a server to other data or other keys.
var unsupportedSettings = []string{
	"BindPaths", "BindReadOnlyPaths", "ExecStartPre", "InaccessiblePaths", "PassEnvironment", "ReadOnlyPaths",
	"RootDirectory", "RootImage", "TemporaryFileSystem", "UnsetEnvironment", "WorkingDirectory",
}

var (
	// execArguments finds the program and its arguments in the property ExecStart, as in "{ ... argv[]=PROGRAM ARGS ; ... }".
	execArguments = lazy.Regexp(`argv\[\]=(\S+) (.*?) ; `)
	// listEntry matches an entry of a property's list, in double quotes or without.
	listEntry = lazy.Regexp(`"((?:[^"\\]|\\.)*)"|(\S+)`)
)

// unitProperties is the output of "systemctl show". A property that has several lines gets them joined with spaces.
type unitProperties map[string]string

func parseProperties(output string) unitProperties {
	p := unitProperties{}
	for line := range strings.SplitSeq(output, "\n") {
		name, value, _ := strings.Cut(line, "=")
		p[name] = strings.TrimSpace(p[name] + " " + value)
	}
	return p
}

func (p unitProperties) list(name string) (entries []string) {
	for _, m := range listEntry().FindAllStringSubmatch(p[name], -1) {
		entries = append(entries, quotedEscape().ReplaceAllString(m[1], "$1")+m[2])
	}
	return entries
}

// unsupportedChanges returns the names of the settings in which a unit differs from the packaged one, and must not.
func (p unitProperties) unsupportedChanges(s service) (names []string) {
	command := execArguments().FindStringSubmatch(p["ExecStart"])
	if command == nil || path.Base(command[1]) != "shardstream" || !slices.Equal(strings.Fields(command[2]), s.arguments()) {
		names = append(names, "ExecStart=")
	}
	if p["User"] != s.user {
		names = append(names, "User=")
	}
	files := slices.DeleteFunc(p.list("EnvironmentFiles"), func(entry string) bool { return !path.IsAbs(entry) }) // drops "(ignore_errors=yes)"
	if !slices.Equal(slices.Compact(files), []string{path.Join(ConfigDir, s.environmentFile())}) {
		names = append(names, "EnvironmentFile=")
	}
	for _, name := range unsupportedSettings {
		if p[name] != "" {
			names = append(names, name+"=")
		}
	}
	return names
}

// parseUnit reads the output of "systemctl show". It refuses a unit whose server may not start as the packaged one does,
// because all other checks assume that.
func parseUnit(s service, output string) (Unit, error) {
	p := parseProperties(output)
	switch p["LoadState"] {
	case "not-found":
		return Unit{}, fmt.Errorf("this machine has no unit %s: install the deb or rpm package first", s.unitName())
	case "masked": // it has no settings
	default:
		if changes := p.unsupportedChanges(s); changes != nil {
			return Unit{}, fmt.Errorf("the unit %s differs from the packaged one in %s, so this command can't tell which data and keys "+
				"it will use. Nothing has changed. Before you edit the unit, see %s", s.unitName(), strings.Join(changes, ", "), manualUnits)
		}
	}
	// The packaged units make a server exit with status 78 for a wrong setting, through SHARDSTREAM_WRONG_SETTING_STATUS.
	state := p["ActiveState"]
	u := Unit{
		Running:      state != "inactive" && state != "failed",
		Disabled:     p["UnitFileState"] == "disabled" || p["LoadState"] == "masked",
		WrongSetting: state == "failed" && p["ExecMainStatus"] == "78",
		InvocationID: p["InvocationID"],
		Environment:  p.list("Environment"),
		DropIns:      p.list("DropInPaths"),
	}
	// This setting makes the whole file system read-only, with these exceptions. A path can have the prefixes - and +.
	if p["ProtectSystem"] == "strict" {
		u.Writable = []string{"/tmp", "/var/tmp", "/dev/shm"}
		for _, dir := range p.list("ReadWritePaths") {
			u.Writable = append(u.Writable, strings.TrimLeft(dir, "-+"))
		}
		for _, dir := range p.list("StateDirectory") {
			u.Writable = append(u.Writable, path.Join("/var/lib", dir))
		}
	}
	return u, nil
}
