package container

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
)

// fakeAppArmor is a machine on which the profile "own" is loaded. The version of its default profile counts the installations.
func fakeAppArmor(enabled, parser bool) *appArmor {
	loaded := map[string]bool{"own": true}
	installs := 0
	return &appArmor{
		enabled:   func() bool { return enabled },
		hasParser: func() bool { return parser },
		isLoaded:  func(profile string) (bool, error) { return loaded[profile], nil },
		version:   func() string { return strconv.Itoa(installs) },
		text:      func() string { return "rules" },
		install: func(string) error {
			installs++
			loaded[defaultProfile] = true
			return nil
		},
	}
}

func TestAppArmorProfile(t *testing.T) {
	d := New(Name)
	full := fakeAppArmor(true, true)
	noParser := fakeAppArmor(true, false)
	none := fakeAppArmor(false, false)
	option := func(profile string) map[string]any { return sh("", "security_opt", []string{"apparmor=" + profile}) }
	for _, tc := range []struct {
		host          *appArmor
		conf          map[string]any
		profile, says string
	}{
		{full, sh(""), defaultProfile, ""},
		{full, option(dockerProfile), defaultProfile, ""},
		{full, option("own"), "own", ""},
		{full, sh("", "apparmor_profile", "own", "privileged", true), "own", ""},
		{full, option("unconfined"), "", ""},
		{full, sh("", "privileged", true), "", ""},
		{full, option("other"), "", "is not loaded on this node"},
		{noParser, sh(""), "", "install the package apparmor"},
		{none, sh(""), "", ""},
		{none, option("own"), "", "this node has no AppArmor"},
	} {
		parsed, err := parseTask(task(t, d, tc.conf).Msgpack)
		if err != nil {
			t.Fatal(err)
		}
		profile, says, err := tc.host.profileFor(parsed)
		if err != nil {
			says = fmt.Sprint(err)
		}
		if profile != tc.profile || !strings.Contains(says, tc.says) || tc.says == "" && says != "" {
			t.Errorf("%v: profile %q, %q", tc.conf, profile, says)
		}
	}
}

func TestAppArmorWithoutParser(t *testing.T) {
	d := newDriver(t, nil)
	d.appArmor = fakeAppArmor(true, false)
	f := d.fingerprint()
	if f.Health != plugins.Healthy || !strings.Contains(f.Description, "install the package apparmor") || *f.Attributes["driver.docker.apparmor"].Bool {
		t.Errorf("%+v", f)
	}
	events, _ := d.TaskEvents(t.Context())
	want(t, d, task(t, d, sh("echo runs")), "runs")
	if e := <-events; !strings.Contains(e.Message, "without an AppArmor profile") {
		t.Error(e.Message)
	}
}

func TestSELinuxLabelsAreReported(t *testing.T) {
	d := newDriver(t, nil)
	configure(t, d, map[string]any{"data_dir": t.TempDir(), "volumes": map[string]any{"selinuxlabel": "z"}})
	events, _ := d.TaskEvents(t.Context())
	want(t, d, task(t, d, sh("echo runs", "volumes", []string{"local:/x:Z"})), "runs")
	if e := <-events; !strings.Contains(e.Message, "/x is not relabelled") {
		t.Error(e.Message)
	}
}

func TestAppArmorProfileIsReplacedWhenItDiffers(t *testing.T) {
	d := newDriver(t, nil)
	a := fakeAppArmor(true, true)
	d.appArmor = a
	restart := func(when, installs string) {
		t.Helper()
		a.record, a.installed = "", ""
		d.fingerprint()
		if got := a.version(); got != installs {
			t.Fatalf("%s: %s installations, want %s", when, got, installs)
		}
	}
	restart("before the first container", "0")
	a.install("an earlier release's")
	restart("after an upgrade", "2")
	restart("with the same profile", "2")
	a.text = func() string { return "other rules" }
	restart("with other rules", "3")
	a.install("somebody else's")
	restart("after a change in the kernel", "5")

	a.install("somebody else's")
	a.hasParser = func() bool { return false }
	if profile, warning, err := a.profileFor(&taskConfig{}); profile != defaultProfile || !strings.Contains(warning, "outdated") || err != nil {
		t.Errorf("a profile that cannot be replaced: %q, %q, %v", profile, warning, err)
	}
}

func TestAppArmorRules(t *testing.T) {
	for hasABI, files := range map[bool]fstest.MapFS{true: {"abi/3.0": {}}, false: {}} {
		text := profileText(files, "own agent")
		if strings.Contains(text, "abi <abi/3.0>,") != hasABI || strings.Contains(text, "#include") {
			t.Errorf("with the files %v:\n%s", files, text)
		}
		for _, rule := range []string{
			`signal (send, receive) peer="steppe-default//&unconfined"`, `ptrace (read, readby, trace, tracedby) peer="steppe-default//&unconfined"`,
			`signal (receive) peer="own agent"`, "unix", "deny mount", "deny network alg", "deny network vsock",
		} {
			if !strings.Contains(text, "  "+rule+",\n") {
				t.Errorf("%s is missing:\n%s", rule, text)
			}
		}
	}
	if got := anyBut("fs/"); got != "{[^f],f[^s],fs[^/]}**" {
		t.Error(got)
	}
}

func TestAppArmorRulesCompile(t *testing.T) {
	tier.CI(t, "apparmor")
	for _, text := range []string{profileText(os.DirFS(appArmorFiles), unconfined), profileText(fstest.MapFS{}, "own agent")} {
		cmd := exec.Command("/sbin/apparmor_parser", "--skip-kernel-load", "--skip-cache")
		cmd.Stdin = strings.NewReader(text)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v: %s\n%s", err, out, text)
		}
	}
}
