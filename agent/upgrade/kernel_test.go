package upgrade

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestWhichKernelsCallForAReboot(t *testing.T) {
	boot := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	before, since, now := boot.Add(-time.Hour), boot.Add(time.Hour), boot.Add(2*time.Hour)
	for _, c := range []struct {
		name, running string
		other         kernel
		want          bool
	}{
		{"Debian 12", "6.1.0-9-amd64", kernel{"6.1.0-10-amd64", since}, true},
		{"Debian 13", "6.12.43+deb13-amd64", kernel{"6.12.48+deb13-amd64", since}, true},
		{"Ubuntu", "6.8.0-99-generic", kernel{"6.8.0-100-generic", since}, true},
		{"Fedora", "6.9.12-200.fc40.x86_64", kernel{"6.10.3-200.fc40.x86_64", since}, true},
		{"RHEL", "5.14.0-427.el9.x86_64", kernel{"5.14.0-427.2.1.el9_4.x86_64", since}, true},
		{"a new build of the same release", "6.1.0-9-amd64", kernel{"6.1.0-9-amd64", since}, true},
		{"an older one", "5.14.0-427.2.1.el9_4.x86_64", kernel{"5.14.0-427.el9.x86_64", since}, false},
		{"a rescue image", "6.9.12-200.fc40.x86_64", kernel{"0-rescue-9f31", since}, false},
		{"one that the boot loader has passed over", "6.1.0-9-amd64", kernel{"6.1.0-10-amd64", before}, false},
		{"one that was installed under a wrong clock", "6.1.0-9-amd64", kernel{"6.1.0-10-amd64", now.AddDate(1, 0, 0)}, false},
	} {
		if got := hasNewKernel([]kernel{{c.running, before}, c.other}, c.running, boot, now); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
	if hasNewKernel([]kernel{{"6.1.0-10-amd64", since}}, "5.15.0-1-pve", boot, now) {
		t.Error("a container needs a reboot for a kernel that it cannot start")
	}
}

func TestInstalledKernels(t *testing.T) {
	root, began, built := t.TempDir(), time.Now().Add(-time.Second), time.Unix(1e9, 0)
	for _, name := range []string{
		"boot/vmlinuz-6.1.0-9-amd64", "boot/vmlinuz", "boot/initrd.img-6.1.0-9-amd64", "lib/modules/6.9.12-200.fc40.x86_64/vmlinuz",
		"lib/modules/6.9.1-200.fc40.x86_64/modules.dep", // left of a removed kernel
	} {
		path := filepath.Join(root, name)
		if os.MkdirAll(filepath.Dir(path), 0o755) != nil || os.WriteFile(path, nil, 0o644) != nil || os.Chtimes(path, built, built) != nil {
			t.Fatal("cannot write", path)
		}
	}
	var releases []string
	for _, k := range installedKernels(root) {
		releases = append(releases, k.release)
		if k.installed.Before(began) {
			t.Errorf("%s was installed at %v", k.release, k.installed)
		}
	}
	if want := []string{"6.1.0-9-amd64", "6.9.12-200.fc40.x86_64"}; !slices.Equal(releases, want) {
		t.Errorf("found %q, want %q", releases, want)
	}
}
