package detect

import (
	"flag"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The weekly workflow gives the real date. Other runs must not begin to fail by themselves.
var today = flag.String("today", "2027-01-03", "the date on which the default versions must still be supported")

func TestDefaultsAreSupported(t *testing.T) {
	day, err := time.Parse(time.DateOnly, *today)
	if err != nil {
		t.Fatal(err)
	}
	for language, s := range allSeries() {
		followsNewest := s.Default == "latest" || s.Default == "1"
		if !followsNewest && s.Ends.Before(day.AddDate(0, 0, 90)) {
			t.Errorf("%s %s ends on %s: choose a newer default in recipes/versions.yaml", language, s.Default, s.Ends.Format(time.DateOnly))
		}
	}
}

func TestTheManualHasTheDefaults(t *testing.T) {
	page, err := os.ReadFile("../../../website/docs/frameworks.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, language := range allRecipes().children {
		s, listed := allSeries()[path.Base(language.dir)]
		if listed != (language.Version != nil) {
			t.Errorf("%s needs both a row in versions.yaml and the key version, or neither", language.dir)
		}
		want := s.Default + ", until " + s.Ends.Format("January 2006")
		row := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(language.Name) + `\b.*\| ` + regexp.QuoteMeta(want))
		if !s.Ends.IsZero() && !row.Match(page) {
			t.Errorf("frameworks.md lacks %q in the row of %s", want, language.Name)
		}
	}
}

func TestImagesWithAnEndedDebianGetItsLastPackages(t *testing.T) {
	const php, ruby = "composer.json={}|index.php|.php-version=", "Gemfile=gem 'ruby-vips'|config.ru|.ruby-version="
	for files, want := range map[string]bool{
		php + "7.4": true, php + "8.0.3": true, php + "8.1.2": false, php + "8": false,
		ruby + "1.9.3": true, ruby + "2.7": true, ruby + "3.0": true, ruby + "3.1.3": true, ruby + "3.2.1": true,
		ruby + "3.1": false, ruby + "3.1.4": false, ruby + "3.2.2": false, ruby + "3.2.10": false,
	} {
		r, err := Project(filesOf(files), Options{})
		if err != nil {
			t.Fatalf("%s: %v", files, err)
		}
		if got := strings.Contains(r.Dockerfile, "snapshot.debian.org"); got != want {
			t.Errorf("%s: the use of Debian's snapshot is %v, want %v", files, got, want)
		}
	}
}

func TestAnEndedDebianInstallsPackagesOrGivesAdvice(t *testing.T) {
	r, err := Project(filesOf("composer.json={}|index.php|.php-version=7.4"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	step := firstMatch(`^RUN (\. /etc/os-release(?s:.*?)) && rm `, r.Dockerfile)
	const advice = "packages cannot be installed on Debian: choose a newer version"
	for system, want := range map[string]string{
		"VERSION_CODENAME=bullseye":           "/debian-security/20260831T000000Z bullseye-security main\ninstalled",
		"VERSION_CODENAME=buster":             "deb [check-valid-until=no] http://archive.debian.org/debian-security buster/updates main\ninstalled",
		"VERSION_CODENAME=buster expired=yes": advice,
		"VERSION_CODENAME=stretch":            advice,
		"VERSION_CODENAME=":                   advice, // Debian 8 has none
	} {
		// This apt-get fails to update if the keys have expired, and shows where it installs from.
		const apt = `apt() { if [ $1 = update ]; then [ -z "$expired" ]; else cat sources.list && echo installed; fi; }; PRETTY_NAME=Debian; `
		shell := exec.Command("sh", "-c", apt+strings.NewReplacer(". /etc/os-release", system, "/etc/apt/", "", "apt-get", "apt").Replace(step))
		shell.Dir = t.TempDir()
		out, err := shell.CombinedOutput()
		if !strings.Contains(string(out), want) || (err != nil) != (want == advice) {
			t.Errorf("%s: got %q and %v, want %q", system, out, err, want)
		}
	}
}
