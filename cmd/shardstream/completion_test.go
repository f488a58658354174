package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"shardstream/cmd/internal/cli"
)

const offerFiles = ":files"

func TestComplete(t *testing.T) {
	program := &kong.Context{Kong: kong.Must(new(commandLine))}
	for line, want := range map[string]string{
		"wor":                           "work", // work-guard is hidden
		"--log-level debug clu":         "cluster",
		"log ":                          "verify give-up",
		"hel":                           "help",
		"help clu":                      "cluster",
		"help cluster mai":              "maintenance",
		"help log verify ":              "",
		"cluster describe --wat":        "--watch",
		"nothing ":                      "",
		"dev --ephe":                    "--ephemeral",
		"dev --no-allow-f":              "--no-allow-faults",
		"broker --in-":                  "",
		"queue list --log-l":            "--log-level",
		"tail s --format ":              "lines json",
		"tail s --format=j":             "json",
		"tail s --format=json --form":   "--format",
		"tail s --endpoint ":            "",
		"tail s --nothing=":             "",
		"dev --ephemeral --data-dir ":   offerFiles,
		"--config=":                     offerFiles,
		"support-bundle -o ":            offerFiles,
		"log verify ":                   offerFiles,
		"log verify d ":                 "",
		"keyring state f k ":            "enabled disabled pending-deletion",
		"certs issue --dir d g":         "gateway",
		"completion ":                   "bash zsh fish",
		"work -j 4 ":                    "",
		"work -j 4 q -- cat --log-leve": offerFiles,
	} {
		var got []string
		var offers strings.Builder
		must(t, (&cli.CompleteCmd{Words: strings.Split(line, " ")}).Run(&cli.Env{Stdout: &offers}, program))
		for offer := range strings.Lines(offers.String()) {
			word, _, _ := strings.Cut(strings.TrimSuffix(offer, "\n"), "\t")
			got = append(got, word)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
}

// The words are not flags of the command that completes them.
func TestCompleteCommand(t *testing.T) {
	for line, want := range map[string]string{
		"--version":                  "--version\tPrint the version\n",
		"--config absent log verif":  "verify\t",
		"work q -- cut -d , --help ": offerFiles + "\n",
	} {
		status, stdout, stderr := runCLI(t, "", append([]string{"complete", "--"}, strings.Split(line, " ")...)...)
		if status != exitOK || !strings.HasPrefix(stdout, want) {
			t.Errorf("%q: status %d, stdout %q, stderr %q", line, status, stdout, stderr)
		}
	}
}

// TestCompletionScripts lets each script complete a line with a program that records its arguments.
// Zsh completes only on a terminal, so the test checks only the syntax of its script.
func TestCompletionScripts(t *testing.T) {
	const program = "#!/bin/sh\nprintf '<%s>' \"$@\" >arguments\nprintf 'json\\t$(echo a) `echo b`\\n'\n"
	const arguments = "<complete><--><tail><--endpoint><http://h:1><--format=j>"
	for shell, c := range map[string]struct{ script, want string }{
		"bash": {`. ./script; COMP_LINE='shardstream tail --endpoint http://h:1  --format=junk'; COMP_POINT=$((${#COMP_LINE} - 3))
			COMP_WORDS=(shardstream tail --endpoint http : //h : 1 --format = junk); COMP_CWORD=10
			_shardstream shardstream; echo "${COMPREPLY[@]}"; cat arguments`, "json\n" + arguments},
		"fish": {
			`source script; complete -C 'shardstream tail --endpoint http://h:1 --format=j'; cat arguments`,
			"--format=json\t$(echo a) `echo b`\n" + arguments,
		},
		"zsh": {`compdef() { echo $@ }; . ./script`, "_shardstream shardstream\n"},
	} {
		t.Run(shell, func(t *testing.T) {
			status, script, stderr := runCLI(t, "", "completion", shell)
			if status != exitOK || script == "" {
				t.Fatalf("status %d, stderr %q", status, stderr)
			}
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			dir := t.TempDir()
			writeFile(t, filepath.Join(dir, "script"), script)
			must(t, os.WriteFile(filepath.Join(dir, "shardstream"), []byte(program), 0o700))
			cmd := exec.CommandContext(t.Context(), shell, "-c", c.script)
			cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH")}
			if out, err := cmd.CombinedOutput(); err != nil || string(out) != c.want {
				t.Errorf("%q, error %v; want %q", out, err, c.want)
			}
		})
	}
}
