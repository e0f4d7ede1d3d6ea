package packaging

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// serveRelease serves a release whose files each hold a program that prints the file's name.
func serveRelease(t *testing.T) (address, dir string) {
	dir = t.TempDir()
	sums := ""
	for name, program := range map[string]string{
		"steppe-1.2.0-linux-amd64.tar.gz": "usr/bin/steppe", "steppe-1.2.0-linux-arm64.tar.gz": "usr/bin/steppe",
		"steppe-1.2.0-darwin-arm64.tar.gz": "steppe", "steppe-1.2.0-source.tar.gz": "main.go",
		"steppe_1.2.0_amd64.deb": "data", "steppe-1.2.0.aarch64.rpm": "data",
	} {
		root := t.TempDir()
		write(t, filepath.Join(root, "steppe-1.2.0", program), "#!/bin/sh\necho Steppe v1.2.0; echo "+name)
		archive, err := exec.Command("tar", "-C", root, "-cz", "steppe-1.2.0").Output()
		if err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, name), string(archive))
		sums += fmt.Sprintf("%x  %s\n", sha256.Sum256(archive), name)
	}
	write(t, filepath.Join(dir, "SHA256SUMS"), sums)
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(server.Close)
	return server.URL + "/", dir
}

// install runs the script as root on a pretended machine. Its package manager only prints what it is asked, and then fails.
func install(t *testing.T, system, machine, manager string, args ...string) (string, error) {
	tools := t.TempDir()
	write(t, tools+"/uname", fmt.Sprintf("#!/bin/sh\n[ $1 = -s ] && echo %s || echo %s", system, machine))
	write(t, tools+"/id", "#!/bin/sh\necho 0")
	for _, name := range []string{"dpkg", "rpm"} {
		write(t, tools+"/"+name, fmt.Sprintf("#!/bin/sh\n[ %s = %q ] || exit 1\n[ $2 = %[1]s ] || { echo %[1]s $*; exit 1; }", name, manager))
	}
	cmd := exec.Command("sh", append([]string{"install.sh"}, args...)...)
	cmd.Env = []string{"PATH=" + tools + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestInstallPicksTheFileOfTheMachine(t *testing.T) {
	address, _ := serveRelease(t)
	for _, c := range [][3]string{{"Linux", "x86_64", "linux-amd64"}, {"Linux", "aarch64", "linux-arm64"}, {"Darwin", "arm64", "darwin-arm64"}} {
		folder := filepath.Join(t.TempDir(), "my programs")
		out, err := install(t, c[0], c[1], "dpkg", address, folder)
		if program, _ := os.ReadFile(folder + "/steppe"); err != nil || !strings.Contains(string(program), c[2]) {
			t.Errorf("%v: %v, %s, and the program is %q", c, err, out, program)
		}
	}
	for _, c := range [][3]string{{"x86_64", "dpkg", "/steppe_1.2.0_amd64.deb"}, {"aarch64", "rpm", "/steppe-1.2.0.aarch64.rpm"}} {
		if out, err := install(t, "Linux", c[0], c[1], address); err == nil || !strings.HasPrefix(out, c[1]) || !strings.HasSuffix(out, c[2]+"\n") {
			t.Errorf("%v: %v, %s", c, err, out)
		}
	}
}

func TestInstallNeverDowngrades(t *testing.T) {
	address, _ := serveRelease(t)
	for present, newer := range map[string]bool{"0.10.0": false, "1.2.0-rc.2": false, "1.2.0": false, "1.2.1-rc.1": true, "1.10.0": true} {
		folder := t.TempDir()
		write(t, folder+"/steppe", "#!/bin/sh\necho Steppe v"+present)
		if out, err := install(t, "Linux", "x86_64", "", address, folder); (err != nil) != newer || strings.Contains(out, "is newer") != newer {
			t.Errorf("over %s: %v, %s", present, err, out)
		}
	}
}

func TestInstallRefuses(t *testing.T) {
	address, dir := serveRelease(t)
	write(t, dir+"/steppe-1.2.0-linux-amd64.tar.gz", "changed")
	for want, c := range map[string][3]string{
		"does not have the checksum":         {"Linux", "x86_64", address},
		"lists no binary file for darwin on": {"Darwin", "x86_64", address},
		"not built for riscv64":              {"Linux", "riscv64", address},
		"cannot download":                    {"Linux", "x86_64", address + "other"},
		"usage":                              {"Linux", "x86_64", "-help"},
	} {
		folder := t.TempDir()
		out, err := install(t, c[0], c[1], "", c[2], folder)
		if left, _ := os.ReadDir(folder); err == nil || !strings.Contains(out, want) || len(left) > 0 {
			t.Errorf("got %v, %q and %d files, want %q", err, out, len(left), want)
		}
	}
}
