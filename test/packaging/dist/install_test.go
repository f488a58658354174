package dist

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestInstall installs each package for this machine, and runs it.
func TestInstall(t *testing.T) {
	repository := proctest.Repository()
	here := platforms["linux_"+runtime.GOARCH]
	row(t, "run archive", func(t *testing.T) {
		run(t, "tar", "-xzf", file(t, here.archive()))
		tryProgram(t, launcher{"./shardstream"})
	})
	row(t, "run deb", func(t *testing.T) {
		trySystemPackage(t, file(t, here.system("deb")), []string{"dpkg", "--install"}, []string{"dpkg", "--remove"})
	})
	row(t, "run rpm", func(t *testing.T) {
		// Debian's rpm database does not list /bin/sh.
		trySystemPackage(t, file(t, here.system("rpm")), []string{"rpm", "--upgrade", "--replacepkgs", "--nodeps"}, []string{"rpm", "--erase"})
	})
	row(t, "run wheel", func(t *testing.T) {
		run(t, "python3", "-m", "venv", "venv")
		run(t, "venv/bin/pip", "install", "--no-index", file(t, here.wheel()))
		tryProgram(t, launcher{"venv/bin/shardstream"})
		run(t, "venv/bin/python", "-c", "import shardstream\nwith shardstream.start() as node: node.reset()")
	})
	row(t, "run npm", func(t *testing.T) {
		run(t, "npm", "init", "--yes")
		run(t, "npm", "install", "--offline", "--cache", "cache", "--save-dev", file(t, "shardstream-%s.tgz"), file(t, here.npm()))
		tryProgram(t, launcher{"node_modules/.bin/shardstream"})
		run(t, "node", "--input-type=module", "--eval", `import { start } from "shardstream"; const node = await start(); await node.reset(); await node.stop();`)
	})
	row(t, "run image", tryImage)
	row(t, "run make install", func(t *testing.T) {
		run(t, "git", "clone", "--quiet", "file://"+repository, "clone")
		home, err := filepath.Abs("a home")
		must(t, err)
		target := launcher{"make", "-C", "clone", "PREFIX=" + home}
		target.run(t, "install")
		checkBinary(t, home+"/bin/shardstream", here)
		contains(t, "the man page", run(t, "cat", home+"/share/man/man1/shardstream.1"), ".TH")
		run(t, "bash", "-ec", `. "$0"; complete -p shardstream`, home+"/share/bash-completion/completions/shardstream")
		tryProgram(t, launcher{home + "/bin/shardstream"})
		target.run(t, "install", "DESTDIR=staged", "PREFIX=/usr")
		if installed, staged := run(t, "find", home, "-type", "f"), run(t, "find", "clone/staged/usr", "-type", "f"); strings.Count(installed, "\n") != 5 || strings.Count(staged, "\n") != 5 {
			t.Errorf("want the program, three completions and the man page in each of:\n%s\n%s", installed, staged)
		}
		target.run(t, "uninstall")
		if left := run(t, "find", home, "-type", "f"); left != "" {
			t.Errorf("make uninstall left:\n%s", left)
		}
	})
}

// trySystemPackage installs, updates and removes a package in an overlay of this machine's root.
func trySystemPackage(t *testing.T, path string, install, remove []string) {
	must(t, os.Mkdir("m", 0o755))
	run(t, "mount", "-t", "tmpfs", "tmpfs", "m")
	t.Cleanup(func() { must(t, exec.Command("umount", "--lazy", "m").Run()) })
	run(t, "sh", "-ec", `cd m; mkdir upper work root; mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
		mount --bind /dev root/dev; mount -t proc proc root/proc; mount -t tmpfs tmpfs root/run; cp "$0" root`, path)
	root := launcher{"chroot", "m/root"}
	install = append(install, "/"+filepath.Base(path))

	root.run(t, install...)
	root.run(t, "id", "shardstream")
	root.run(t, "id", "shardstream-gateway")
	for _, unit := range []string{"shardstream-broker.service", "shardstream-gateway.service"} {
		contains(t, unit, root.run(t, "cat", "/usr/lib/systemd/system/"+unit), "\nExecStart=/usr/bin/shardstream ")
		root.run(t, "systemd-analyze", "verify", "--man=no", "--recursive-errors=no", unit)
	}
	if enabled := root.run(t, "find", "/etc/systemd", "-name", "shardstream*"); enabled != "" {
		t.Errorf("the package has enabled %s", enabled)
	}
	tryProgram(t, append(root, "setpriv", "--reuid=shardstream", "--regid=shardstream", "--clear-groups", "env", "TMPDIR=/tmp", "/usr/bin/shardstream"))

	root.run(t, "sh", "-c", "echo '# mine' >>/etc/shardstream/broker.yaml")
	root.run(t, install...)
	contains(t, "broker.yaml after an update", root.run(t, "cat", "/etc/shardstream/broker.yaml"), "# mine")

	root.run(t, append(remove, "shardstream")...)
	root.run(t, "test", "!", "-e", "/usr/bin/shardstream")
	contains(t, "broker.yaml after the removal", root.run(t, "sh", "-c", "cat /etc/shardstream/broker.yaml*"), "# mine")
}
