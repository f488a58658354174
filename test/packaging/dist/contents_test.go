package dist

import (
	"debug/buildinfo"
	"debug/elf"
	"debug/macho"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

type platform struct {
	os, arch string
	machine  string // as debug/elf or debug/macho prints it
	wheelTag string // a pattern
	nodeCPU  string
}

var platforms = map[string]platform{
	"linux_amd64":  {"linux", "amd64", "EM_X86_64", "manylinux*_x86_64", "x64"},
	"linux_arm64":  {"linux", "arm64", "EM_AARCH64", "manylinux*_aarch64", "arm64"},
	"darwin_amd64": {"darwin", "amd64", "CpuAmd64", "macosx*_x86_64", "x64"},
	"darwin_arm64": {"darwin", "arm64", "CpuArm64", "macosx*_arm64", "arm64"},
}

func (p platform) system(suffix string) string {
	return "shardstream_%s_" + p.os + "_" + p.arch + "." + suffix
}

func (p platform) archive() string { return p.system("tar.gz") }
func (p platform) wheel() string   { return "shardstream-%s-py3-none-" + p.wheelTag + ".whl" }
func (p platform) npm() string     { return "shardstream-" + p.os + "-" + p.nodeCPU + "-%s.tgz" }

// TestContents checks the packages of all platforms without running them.
func TestContents(t *testing.T) {
	licence, dockerfile := run(t, "cat", proctest.Repository("LICENSE")), run(t, "cat", proctest.Repository("deploy/Dockerfile"))
	row(t, "checksums", func(t *testing.T) {
		t.Chdir(dist)
		checked := run(t, "sha256sum", "--check", "--strict", "SHA256SUMS")
		if files := run(t, "ls"); strings.Count(checked, "\n") != strings.Count(files, "\n")-1 {
			t.Errorf("SHA256SUMS covers\n%s\nof\n%s", checked, files)
		}
	})
	row(t, "chart", func(t *testing.T) {
		run(t, "tar", "-xzf", file(t, "shardstream_%s_chart.tgz"))
		contains(t, "Chart.yaml", run(t, "cat", "shardstream/Chart.yaml"), "\nversion: "+version+"\n", "appVersion: "+version+"-"+commit[:7])
		contains(t, "the chart", run(t, "cat", "shardstream/LICENSE", "shardstream/files/rules.yaml"), licence, "alert:")
		repository := strings.Fields(run(t, "grep", "^  repository:", "shardstream/values.yaml"))[1]
		contains(t, "the image's index", run(t, "tar", "-xOf", file(t, imageFile), "index.json"), repository+":"+version)
	})
	for _, name := range slices.Sorted(maps.Keys(platforms)) {
		p := platforms[name]
		// check wants the platform's program and all licences among the files that unpack writes to "files".
		check := func(kind string, unpack func(*testing.T)) {
			row(t, kind+" "+name, func(t *testing.T) {
				must(t, os.Mkdir("files", 0o755))
				unpack(t)
				program := strings.TrimSpace(run(t, "find", "files", "-name", "shardstream", "-type", "f", "-perm", "755", "-size", "+1M"))
				info := checkBinary(t, program, p)
				contains(t, "the build", info.String(), "vcs.revision="+commit)
				texts := func(name string) string { return run(t, "find", "files", "-name", name, "-exec", "cat", "{}", "+") }
				contains(t, "LICENSE", texts("LICENSE"), licence)
				notices, bill := texts("THIRD-PARTY-LICENSES"), run(t, "cat", file(t, p.system("spdx.json")))
				contains(t, "THIRD-PARTY-LICENSES", notices, "Go standard library", "preact", "Mozilla Public License")
				contains(t, "the bill of materials", bill, `"stdlib"`, `"preact"`)
				for _, module := range info.Deps {
					contains(t, "THIRD-PARTY-LICENSES", notices, "= "+module.Path+"@"+module.Version+"/")
					contains(t, "the bill of materials", bill, `"`+module.Path+`"`)
				}
			})
		}
		extract := func(pattern string) func(*testing.T) {
			return func(t *testing.T) { run(t, "bsdtar", "-xf", file(t, pattern), "-C", "files") }
		}
		check("archive", extract(p.archive()))
		check("wheel", extract(p.wheel()))
		check("npm", extract(p.npm()))
		if p.os != "linux" {
			continue
		}
		check("image", func(t *testing.T) { unpackImage(t, p, dockerfile) })
		check("deb", func(t *testing.T) {
			deb := file(t, p.system("deb"))
			contains(t, "the deb", run(t, "dpkg-deb", "--field", deb), "Version: "+version+"\n", "Architecture: "+p.arch+"\n", commit)
			run(t, "dpkg-deb", "--extract", deb, "files")
			run(t, "ls", "files/usr/share/man/man1/shardstream.1.gz", "files/usr/share/zsh/vendor-completions/_shardstream")
		})
		check("rpm", func(t *testing.T) {
			arch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[p.arch]
			about := run(t, "rpm", "-qp", "--qf", `%{VERSION} %{ARCH} %{DESCRIPTION}\n[%{FILENAMES} %{FILEFLAGS:fflags}\n]`, file(t, p.system("rpm")))
			contains(t, "the rpm", about, version+" "+arch+" ", commit, "/etc/shardstream/broker.yaml cn", "/etc/shardstream/gateway.yaml cn",
				"/usr/share/man/man1/shardstream.1.gz", "/usr/share/zsh/site-functions/_shardstream", "/usr/share/shardstream/setup.sh")
			extract(p.system("rpm"))(t)
		})
	}
}

// checkBinary checks that a program is stripped, is for the platform, and on Linux needs no library.
func checkBinary(t *testing.T, path string, p platform) *buildinfo.BuildInfo {
	t.Helper()
	info, err := buildinfo.ReadFile(path)
	must(t, err)
	contains(t, path, info.String(), "CGO_ENABLED=0", "-trimpath=true")
	if p.os == "darwin" {
		f, err := macho.Open(path)
		must(t, err)
		defer f.Close()
		if f.Cpu.String() != p.machine || f.Segment("__DWARF") != nil {
			t.Errorf("%s is for %s, want a stripped program for %s", path, f.Cpu, p.machine)
		}
		return info
	}
	f, err := elf.Open(path)
	must(t, err)
	defer f.Close()
	if f.Machine.String() != p.machine || f.Section(".symtab") != nil {
		t.Errorf("%s is for %s, want a stripped program for %s", path, f.Machine, p.machine)
	}
	if slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC }) {
		t.Errorf("%s is not static", path)
	}
	return info
}
