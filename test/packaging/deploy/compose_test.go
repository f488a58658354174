package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// composeFile has the parts of the Compose specification that compose.yaml uses. Other keys are
// an error.
type composeFile struct {
	Name     string
	Build    map[string]any `yaml:"x-build"`
	Image    map[string]any `yaml:"x-image"`
	Broker   map[string]any `yaml:"x-broker"`
	Gateway  map[string]any `yaml:"x-gateway"`
	Services map[string]composeService
	Volumes  map[string]*struct{}
}

type composeService struct {
	Image string
	Build struct {
		Context, Dockerfile, Target string
		Args                        map[string]string
	}
	Command, Profiles []string
	Environment       map[string]string
	DependsOn         map[string]struct{ Condition string } `yaml:"depends_on"`
	NetworkMode       string                                `yaml:"network_mode"`
	Logging           struct{ Driver string }
	Restart           string
	ReadOnly          bool     `yaml:"read_only"`
	CapDrop           []string `yaml:"cap_drop"`
	SecurityOpt       []string `yaml:"security_opt"`
	StopGracePeriod   string   `yaml:"stop_grace_period"`
	PullPolicy        string   `yaml:"pull_policy"`
	Ports, Volumes    []string
	Healthcheck       struct {
		Test              []string
		Interval, Timeout string
		Retries           int
		StartPeriod       string `yaml:"start_period"`
	}
}

func checkCompose(t *testing.T, text string) (problems []string) {
	t.Helper()
	var f composeFile
	if err := strictly(text, &f); err != nil {
		return []string{err.Error()}
	}
	bad := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	count := map[string]int{}
	expect, published := "", map[string]string{}
	for name, s := range f.Services {
		if name == "setup" {
			continue
		}
		cmd, err := commandOf(s.Command)
		if err != nil {
			bad("%s: %v", name, err)
			continue
		}
		count[cmd.name]++
		for variable, value := range s.Environment {
			cmd.setDefault(settingFlag(variable), value)
		}
		problems = slices.Concat(problems, cmd.unknownFlags(t), cmd.unprotected(), cmd.wrongSecrets(f.secretsOf(s)))
		if name == "operator" {
			continue
		}
		if s.DependsOn["setup"].Condition != "service_completed_successfully" {
			bad("%s: starts before its secrets exist", name)
		}
		if grace, err := time.ParseDuration(s.StopGracePeriod); err != nil || grace < cmd.shutdownTimeout(t)+5*time.Second {
			bad("%s: stop_grace_period %s (%v) is not above --shutdown-timeout %s", name, s.StopGracePeriod, err, cmd.shutdownTimeout(t))
		}
		if want := []string{"CMD", "/healthcheck", "http://127.0.0.1:" + cmd.port(t, "http-listen") + "/readyz"}; !slices.Equal(s.Healthcheck.Test, want) {
			bad("%s: its health check is %q, want %q", name, s.Healthcheck.Test, want)
		}
		for _, p := range s.Ports {
			if !strings.HasPrefix(p, "127.0.0.1:") || !strings.HasSuffix(p, ":"+cmd.port(t, "listen")) {
				bad("%s: publishes %s, want the Kinesis API on loopback", name, p)
			}
			if other := published[p]; other != "" {
				bad("%s and %s publish %s", name, other, p)
			}
			published[p] = name
		}
		for _, flag := range []string{"join", "brokers"} {
			if list, ok := cmd.flags[flag]; ok {
				problems = append(problems, checkPeers(t, f, name, flag, list)...)
			}
		}
		if cmd.name != "broker" {
			continue
		}
		expect = cmd.flags["bootstrap-expect"]
		if cmd.flags["node-id"] != name || cmd.flags["advertise"] != name {
			bad("%s: calls itself %s and %s", name, cmd.flags["node-id"], cmd.flags["advertise"])
		}
		_, declared := f.Volumes[name]
		if !declared || !slices.Contains(s.Volumes, name+":/var/lib/shardstream") {
			bad("%s: has volumes %v, want its own", name, s.Volumes)
		}
	}
	if count["broker"] != 3 || count["gateway"] != 2 || expect != "3" {
		bad("%v with --bootstrap-expect=%s, want three brokers and two gateways", count, expect)
	}
	return append(problems, f.checkBuilds()...)
}

// checkBuilds checks that one service builds each image, and that no service pulls an image of that name from a registry.
func (f composeFile) checkBuilds() (problems []string) {
	builds := map[string]int{}
	for _, s := range f.Services {
		if s.Build.Context != "" {
			builds[s.Image]++
		}
	}
	for name, s := range f.Services {
		if builds[s.Image] != 1 {
			problems = append(problems, fmt.Sprintf("%s: %d services build its image", name, builds[s.Image]))
		}
		if s.PullPolicy != "never" {
			problems = append(problems, name+": may pull its image")
		}
	}
	return problems
}

// secretsOf returns the folders of setup.sh that a service mounts, by mount path.
func (f composeFile) secretsOf(s composeService) map[string]string {
	folders := map[string]string{}
	for _, written := range f.Services["setup"].Volumes {
		volume, folder, _ := strings.Cut(written, ":")
		for _, v := range s.Volumes {
			if at, ok := strings.CutPrefix(v, volume+":"); ok {
				folders[strings.TrimSuffix(at, ":ro")] = strings.TrimPrefix(folder, "/certs/")
			}
		}
	}
	return folders
}

// checkPeers checks that a flag lists all brokers, each with the right port.
func checkPeers(t *testing.T, f composeFile, who, flag, list string) (problems []string) {
	t.Helper()
	port := command{name: "broker"}.port(t, map[string]string{"join": "gossip-listen", "brokers": "grpc-listen"}[flag])
	var want []string
	for name, s := range f.Services {
		if len(s.Command) > 0 && s.Command[0] == "broker" {
			want = append(want, name+":"+port)
		}
	}
	slices.Sort(want)
	if list != strings.Join(want, ",") {
		problems = append(problems, fmt.Sprintf("%s: --%s=%s, want %s", who, flag, list, strings.Join(want, ",")))
	}
	return problems
}

func TestCompose(t *testing.T) {
	breakIt(t, read(t, "deploy/compose.yaml"), func(text string) []string { return checkCompose(t, text) }, append([]mistake{
		{"the authority on a node", `"keys:`, `"authority:/a", "keys:`, "mounts the secrets"},
		{"another role's certificate", `"broker-certs:`, `"operator-certs:`, "mounts the secrets"},
		{"insecure by a variable", "  read_only:", "  environment: {SHARDSTREAM_INSECURE: 1}\n  read_only:", "--insecure weakens"},
		{"no wait for the secrets", "service_completed_successfully", "service_started", "before its secrets"},
		{"competing builds", "  pull_policy:", "  build: *build\n  pull_policy:", "services build its image"},
		{"an image from a registry", "pull_policy: never", "pull_policy: missing", "may pull"},
		{"a file limit that a host may refuse", "  read_only:", "  ulimits: {nofile: 65536}\n  read_only:", "ulimits"},
		{"an unknown key", "stop_grace_period", "stop_grace", "stop_grace"},
		{"a flag that does not exist", "--advertise=", "--announce=", "no flag --announce"},
		{"killed during the shutdown", "stop_grace_period: 45s", "stop_grace_period: 10s", "not above --shutdown-timeout"},
		{"two brokers with one name", "--node-id=broker-2", "--node-id=broker-1", "calls itself broker-1"},
		{"two brokers with one disk", `volumes: ["broker-3:`, `volumes: ["broker-2:`, "want its own"},
		{"the gRPC port for gossip", "broker-3:7072", "broker-3:7070", "--join="},
		{"the gossip port for gRPC", "broker-2:7070", "broker-2:7072", "--brokers="},
		{"reachable from other machines", "127.0.0.1:4567:4567", "4567:4567", "on loopback"},
		{"the same port twice", "127.0.0.1:4568:4567", "127.0.0.1:4567:4567", "publish 127.0.0.1:4567:4567"},
		{"the wrong admin port", "http://127.0.0.1:7083/readyz", "http://127.0.0.1:7073/readyz", "its health check"},
		{"the wrong number of brokers", "--bootstrap-expect=3", "--bootstrap-expect=2", "--bootstrap-expect=2"},
	}, unsafeArguments...))
}
