package upgrade

import (
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/upgrade"
)

func TestFiles(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip(err)
	}
	t.Chdir(t.TempDir())
	const script = `umask 022; mkdir -p p/usr/bin p/DEBIAN sums; cp /bin/sh binary; cp binary p/usr/bin/steppe
		printf 'Package: steppe\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n' >p/DEBIAN/control
		tar -czf tarball p; tar -czf other p/DEBIAN; dpkg-deb -Zxz -b p xz; dpkg-deb -Zzstd -b p zstd; : >empty; printf '\355\253\356\333' >rpm
		head -c -4 tarball >cut-tarball; head -c 9000 xz >cut-package; head -c 9000 binary >cut-binary
		cd sums; cp ../binary good; cp good changed; cp good unlisted; sha256sum good changed >SHA256SUMS; echo >>changed`
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want, _ := upgrade.DigestOf("binary")
	for name, isPackage := range map[string]bool{"binary": false, "tarball": false, "sums/good": false, "xz": true, "zstd": true} {
		if r, err := openRelease(name); err != nil || r.digest != want || r.arch != runtime.GOARCH || (r.deb != nil) != isPackage {
			t.Errorf("%s: got %+v, %v, want the binary %s", name, r, err, want)
		}
	}
	for name, want := range map[string]string{
		"cut-tarball": "is damaged", "cut-package": "is damaged", "cut-binary": "cut short", "empty": "is damaged", "other": "was not found",
		"sums/changed": "not the one in sums/SHA256SUMS", "sums/unlisted": "does not list", "sums": "is a directory", "rpm": "is an RPM package",
	} {
		if _, err := openRelease(name); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}
