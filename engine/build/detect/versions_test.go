package detect

import (
	"flag"
	"os"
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
		ruby + "2.7": true, ruby + "3.0": true, ruby + "3.1.3": true, ruby + "3.2.1": true,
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
