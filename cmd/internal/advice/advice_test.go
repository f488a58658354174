package advice

import (
	"os/exec"
	"strings"
	"testing"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/foreign"
)

func TestApply(t *testing.T) {
	target := Target{Endpoint: "http://g:1", Broker: "b:2", Certs: "my certs"}
	with := strings.NewReplacer("<G>", " --endpoint http://g:1", "<B>", ` --broker b:2 --certs "my certs"`, "<C>", ` --certs "my certs"`)
	without := strings.NewReplacer("<G>", "", "<B>", "", "<C>", "")
	for _, message := range []string{
		"shardstream stream list<G>",
		"run 'shardstream stream mode s on-demand<G>', or see `shardstream cluster status<B>`.",
		"(shardstream stream purge<B>); shardstream stream list --deleted<B>, then wait",
		"shardstream cluster drain a --wait<B> && shardstream cluster remove a<B>\nshardstream tail s<G>\n",
		"run: shardstream mirror status a.b<G>. Then wait",
		"run: shardstream stream fence ends-with-dot.<G>",
		"run: shardstream mapping resume f:live<G>: the cause",
		"shardstream tail --shard 0<G> -- --profile",
		`shardstream mapping create f s --filter '{"a": ["it'\''s; shardstream tail x"]}' --x='--endpoint y'<G>; then`,
		`truncated {"a; see 'shardstream stream list<G>' for "b"`,
		"see shardstream cluster recover --broker other:7070<C>",
		`shardstream tail: no consumer "a shardstream stream list": see 'shardstream consumers list<G>'`,
		"shardstream stream fence s --endpoint SOURCE_URL; shardstream cluster status --profile=other",
		"see 'shardstream put --help', 'shardstream certs renew' or /opt/shardstream backup",
		"this shardstream only knows shardstream-operator and shardstream",
	} {
		want := with.Replace(message)
		for _, input := range []string{without.Replace(message), want} {
			if got := target.Apply(input); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
			if got := (Target{}).Apply(input); got != input {
				t.Errorf("the empty target changes %s to %s", input, got)
			}
		}
	}
}

func TestAdviceOfASourceDoesNotReachItsMirror(t *testing.T) {
	err := source.Detail(&source.Error{Text: "failed", Quote: foreign.Quote("see 'shardstream cluster status'")})
	if got := (Target{Profile: "mirror"}).Apply(foreign.Reveal(err)); !strings.Contains(got, "status --broker SOURCE_HOST:PORT'") {
		t.Error(got)
	}
}

func TestAdviceHasNoSecret(t *testing.T) {
	for _, url := range []string{"https://user:secret@g", "https://g/?token=secret"} {
		if got := (Target{Endpoint: url}).Apply("shardstream tail s"); got != "shardstream tail s --endpoint GATEWAY_URL" {
			t.Error(got)
		}
	}
}

func TestShellReadsTheValuesBack(t *testing.T) {
	for _, value := range []string{"a b", "[::1]:7070", "it's", `"$HOME" it's`, "`echo x`", `a\b`, "~", "*", "a;b", "é!", "a\nb"} {
		line := Target{Certs: value}.Apply("shardstream cluster status")
		got, err := exec.Command("sh", "-c", `shardstream() { printf %s "$4"; }; `+line).Output()
		if err != nil || string(got) != value {
			t.Errorf("%s: got %q and %v", line, got, err)
		}
	}
}
