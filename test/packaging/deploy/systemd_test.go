package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// unit holds the settings of a unit file by section and name.
type unit map[string]map[string]string

func parseUnit(text string) (unit, error) {
	u, section := unit{}, ""
	for i, line := range strings.Split(text, "\n") {
		name, value, assigns := strings.Cut(line, "=")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]"):
			section = strings.Trim(line, "[]")
			u[section] = map[string]string{}
		case !assigns || section == "":
			return nil, fmt.Errorf("line %d: %q", i+1, line)
		default:
			if _, twice := u[section][name]; twice {
				return nil, fmt.Errorf("line %d: %s twice", i+1, name)
			}
			u[section][name] = value
		}
	}
	return u, nil
}

// checkUnit checks a unit and its settings file.
func checkUnit(t *testing.T, name, text, settings string) (problems []string) {
	t.Helper()
	bad := func(format string, args ...any) {
		problems = append(problems, name+": "+fmt.Sprintf(format, args...))
	}
	u, err := parseUnit(text)
	if err != nil {
		return []string{err.Error()}
	}
	service := u["Service"]
	// In ExecStart, a flag and its value are separate words. commandOf needs --flag=value.
	words := strings.Fields(regexp.MustCompile(`(--\S+) ([^-\s]\S*)`).ReplaceAllString(service["ExecStart"], "$1=$2"))
	if len(words) == 0 || words[0] != "/usr/local/bin/shardstream" {
		return append(problems, "runs "+service["ExecStart"])
	}
	cmd, err := commandOf(words[1:])
	if err != nil {
		bad("%v", err)
	}
	problems = append(problems, cmd.unknownFlags(t)...)
	if cmd.name != name {
		bad("runs 'shardstream %s'", cmd.name)
	}
	if got := cmd.flags["config"]; got != "/etc/shardstream/"+name+".yaml" {
		bad("reads %s", got)
	}
	if stop, err := time.ParseDuration(service["TimeoutStopSec"]); err != nil || stop < cmd.shutdownTimeout(t)+5*time.Second {
		bad("TimeoutStopSec=%s (%v) is not above --shutdown-timeout", service["TimeoutStopSec"], err)
	}
	if service["Type"] != "exec" || service["LimitNOFILE"] == "" {
		bad("want Type=exec and LimitNOFILE")
	}
	// A server ends unasked with 0 (a stray SIGTERM or SIGHUP), 1 (a failed disk), 2 (a panic, no memory,
	// SIGABRT, SIGQUIT) or by SIGKILL, and can do so any number of times. Only a wrong setting ends it with 78.
	if service["Restart"] != "always" || service["RestartPreventExitStatus"] != "78" || u["Unit"]["StartLimitIntervalSec"] != "0" {
		bad("can stay down")
	}
	if dir := cmd.flags["data-dir"]; name == "broker" && !strings.HasPrefix(dir, "/var/lib/"+service["StateDirectory"]+"/") {
		bad("the data directory %s is not in StateDirectory=%s", dir, service["StateDirectory"])
	}
	if service["UMask"] != "0077" || name == "broker" && service["StateDirectoryMode"] != "0700" {
		bad("other users can read its files")
	}
	if service["EnvironmentFile"] != "-/etc/shardstream/files/"+name+"/environment" {
		bad("does not read the environment file of a bundle")
	}
	if service["Environment"] != "SHARDSTREAM_WRONG_SETTING_STATUS=78" {
		bad("its environment can override the settings")
	}
	var config map[string]map[string]any
	if err := strictly(settings, &config); err != nil {
		return append(problems, err.Error())
	}
	for section, values := range config {
		for key, value := range values {
			cmd.setDefault(key, fmt.Sprint(value))
			if _, ok := flagsOf(t, name)[key]; !ok || section != name {
				bad("the settings have %s.%s, which is none", section, key)
			}
		}
	}
	return append(problems, cmd.unprotected()...)
}

func TestSystemd(t *testing.T) {
	for _, name := range []string{"broker", "gateway"} {
		text, settings := read(t, "deploy/systemd/shardstream-"+name+".service"), read(t, "deploy/systemd/"+name+".yaml")
		breakIt(t, text, func(text string) []string { return checkUnit(t, name, text, settings) }, []mistake{
			{"a flag that does not exist", "--shutdown-timeout 30s", "--stop-timeout 30s", "no flag --stop-timeout"},
			{"killed during the shutdown", "TimeoutStopSec=45s", "TimeoutStopSec=30s", "not above"},
			{"another settings file", "/etc/shardstream/" + name, "/etc/shardstream/x", "reads /etc/shardstream/x"},
			{"files for the group", "UMask=0077", "UMask=0027", "other users"},
			{"insecure by a variable", "Environment=", "Environment=SHARDSTREAM_INSECURE=true ", "can override"},
			{"a repeated setting", "Type=exec", "Type=exec\nType=exec", "twice"},
			{"no restart after a panic", "ExitStatus=78", "ExitStatus=78 2", "stay down"},
			{"no restart after a stray signal", "Restart=always", "Restart=on-failure", "stay down"},
			{"a limit of restarts", "StartLimitIntervalSec=0\n", "", "stay down"},
		})
		breakIt(t, settings, func(settings string) []string { return checkUnit(t, name, text, settings) }, []mistake{
			{"a key that is no flag", name + ":", name + ":\n  colour: blue", "colour"},
			{"no certificates", "  certs:", "  # certs:", "want --certs="},
			{"insecure", "  certs:", "  insecure: true\n  certs:", "--insecure weakens"},
			{"another section", name + ":", "dev:", "the settings have dev."},
		})
	}
}

// TestSystemdForEachDisk checks that the template is as strict as the unit of a single broker, and that
// its instances share no name, directory or port.
func TestSystemdForEachDisk(t *testing.T) {
	template := read(t, "deploy/systemd/shardstream-broker@.service")
	single, err := parseUnit(read(t, "deploy/systemd/shardstream-broker.service"))
	each, eachErr := parseUnit(template)
	if err != nil || eachErr != nil {
		t.Fatal(err, eachErr)
	}
	for section, values := range single {
		for key, want := range values {
			if got := each[section][key]; got != want && key != "Description" && key != "ExecStart" && key != "StateDirectory" {
				t.Errorf("%s is %q, want %q", key, got, want)
			}
		}
	}
	for _, flag := range []string{"data-dir", "node-id", "grpc-listen", "raft-listen", "gossip-listen", "http-listen"} {
		if !regexp.MustCompile(" --" + flag + ` \S*%i`).MatchString(each["Service"]["ExecStart"]) {
			t.Errorf("all instances have the same --%s", flag)
		}
	}
	instance := strings.NewReplacer("%i", "2", "%H", "host").Replace(template)
	for _, problem := range checkUnit(t, "broker", instance, read(t, "deploy/systemd/broker.yaml")) {
		t.Error(problem)
	}
}

// TestSystemdVerify checks the units with systemd-analyze, if that tool is installed.
func TestSystemdVerify(t *testing.T) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("no systemd-analyze on this machine")
	}
	dir := t.TempDir()
	for _, name := range []string{
		"shardstream-broker.service", "shardstream-broker@.service", "shardstream-gateway.service",
		"shardstream-backup@.service", "shardstream-backup@.timer",
	} {
		// systemd-analyze requires that the program exists.
		text := strings.ReplaceAll(read(t, "deploy/systemd/"+name), "/usr/local/bin/shardstream", program)
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		out, err := exec.CommandContext(t.Context(), analyze, "verify", "--man=no", "--recursive-errors=no", filepath.Join(dir, name)).CombinedOutput()
		// The output also has warnings about other units of this machine.
		for line := range strings.Lines(string(out)) {
			if strings.Contains(line, name) {
				t.Errorf("%s", line)
			}
		}
		if err != nil {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
}
