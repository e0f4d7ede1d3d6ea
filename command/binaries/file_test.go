package binaries

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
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
		mkdir release cut two; cp tarball release/steppe-1.2.0-linux-amd64.tar.gz; cp xz release/steppe_1.2.0_amd64.deb
		cp other release/steppe-1.2.0-darwin-arm64.tar.gz; (cd release; sha256sum steppe* >SHA256SUMS); cp release/* cut; cp release/* two
		(cd two; cp ../tarball steppe-1.3.0-linux-amd64.tar.gz; sha256sum steppe* >SHA256SUMS); cp binary cut/steppe-1.2.0-linux-amd64.tar.gz
		cd sums; cp ../binary good; cp good changed; cp good unlisted; sha256sum good changed >SHA256SUMS; echo >>changed`
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	content, _ := os.ReadFile("binary")
	want := fmt.Sprintf("%x", sha256.Sum256(content))
	server := httptest.NewServer(http.FileServer(http.Dir(".")))
	defer server.Close()
	openRelease := func(source string) (*File, error) {
		s := &Set{Say: t.Logf}
		t.Cleanup(s.Close)
		err := s.Add(t.Context(), source, Architectures)
		return s.Files[runtime.GOARCH], err
	}
	for name, isPackage := range map[string]bool{
		"binary": false, "tarball": false, "sums/good": false, "xz": true, "zstd": true, "release": false, server.URL + "/release/": false,
	} {
		if r, err := openRelease(name); err != nil || r.Digest != want || r.Arch != runtime.GOARCH || (r.Package != nil) != isPackage {
			t.Errorf("%s: got %+v, %v, want the binary %s", name, r, err, want)
		}
	}
	for name, want := range map[string]string{
		"cut-tarball": "is damaged", "cut-package": "is damaged", "cut-binary": "cut short", "empty": "is damaged", "other": "was not found",
		"sums/changed": "not the one in sums/SHA256SUMS", "sums/unlisted": "does not list", "sums": "has no tarball or package", "rpm": "is an RPM package",
		"p": "is not the folder of a release", "two": "several versions", "cut": "its SHA-256 is not", server.URL + "/cut": "its SHA-256 is not",
		server.URL + "/none": "status 404",
	} {
		if _, err := openRelease(name); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}
