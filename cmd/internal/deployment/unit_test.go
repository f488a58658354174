package deployment

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// shownUnit returns what "systemctl show" prints for the packaged unit.
func shownUnit(t *testing.T, s service) string {
	file, err := os.ReadFile("../../../deploy/systemd/" + s.unitName() + ".service")
	must(t, err)
	setting := func(name string) string {
		return regexp.MustCompile(`(?m)^` + name + `=-?(.*)`).FindStringSubmatch(string(file))[1]
	}
	return "LoadState=loaded\nUser=" + s.user + "\n" +
		"ExecStart={ path=/usr/local/bin/shardstream ; argv[]=" + setting("ExecStart") + " ; ignore_errors=no }\n" +
		"EnvironmentFiles=" + setting("EnvironmentFile") + " (ignore_errors=yes)\n"
}

func TestPackagedUnitMayHaveTheChangesOfTheManual(t *testing.T) {
	const additions = `Environment=A=b "C=d \"e\""
ProtectSystem=strict
ReadWritePaths=-/var/log/shardstream
RequiresMountsFor=/mnt/data
MemoryMax=1073741824
ActiveState=failed
ExecMainStatus=78
`
	for _, s := range services {
		u, err := parseUnit(s, shownUnit(t, s)+additions)
		must(t, err)
		expect(t, u.Environment, "A=b", `C=d "e"`)
		if u.Running || !u.WrongSetting || !isWithinAny("/var/log/shardstream/audit.log", u.Writable) {
			t.Errorf("%+v", u)
		}
	}
}

func TestUnitThatMayLeadToOtherDataIsRefused(t *testing.T) {
	packaged := shownUnit(t, brokerService)
	replace := func(old, changed string) string { return strings.Replace(packaged, old, changed, 1) }
	for _, c := range []struct{ shown, want string }{
		{replace(defaultDataDir, "/mnt/data"), "ExecStart="},
		{replace(defaultDataDir, "${DIR}"), "ExecStart="},
		{replace("argv[]=/usr/local/bin/shardstream", "argv[]=/usr/local/bin/wrapper"), "ExecStart="},
		{replace("User=shardstream", "User="), "User="},
		{replace("EnvironmentFiles=", "Other="), "EnvironmentFile="},
		{packaged + "EnvironmentFiles=/etc/default/shardstream (ignore_errors=no)", "EnvironmentFile="},
		{packaged + "BindPaths=/mnt:/var/lib/shardstream:rbind\nRootDirectory=/srv", "BindPaths=, RootDirectory="},
	} {
		if _, err := parseUnit(brokerService, c.shown); err == nil || !strings.Contains(err.Error(), "packaged one in "+c.want+", so") {
			t.Errorf("got %v, want a refusal of %s", err, c.want)
		}
	}
}

func TestMaskedUnitCountsAsDisabled(t *testing.T) {
	u, err := parseUnit(gatewayService, "LoadState=masked\nActiveState=inactive")
	if err != nil || !u.Disabled || u.Running {
		t.Errorf("got %+v and %v", u, err)
	}
}
