package command

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Some commands of the first three parts of the manual need a bucket, a domain or a repository, so no test runs them as they are
// printed. They must at least exist, with those options.
func TestTheGuidesPrintCommandsThatExist(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../website/docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, index, _ := strings.Cut(read("README.md"), "\n## Start")
	index, _, _ = strings.Cut(index, "\n## Coming from")
	block := regexp.MustCompile(`(?m)^(?: *|\$ )(?:sudo (?:-E )?)?steppe ([^#|>\n]*)`)
	inline := regexp.MustCompile("`(?:sudo )?steppe ([^`|>]*)`")
	count := 0
	for _, page := range regexp.MustCompile(`\((\S+\.md)\)`).FindAllStringSubmatch(index, -1) {
		t.Run(page[1], func(t *testing.T) {
			text := read(page[1])
			for _, m := range block.FindAllStringSubmatch(text, -1) {
				if !strings.Contains(m[1], "'") {
					m[1] = strings.ReplaceAll(m[1], `"`, "'")
				}
				accepted(t, words(m[1]))
				count++
			}
			// A sentence may name a command without its arguments, or only its noun.
			for _, m := range inline.FindAllStringSubmatch(text, -1) {
				args := words(m[1])
				_, _, talk := invoke(append(slices.Clone(args), "-help")...)
				if c, _ := find(Tree(), args); c == nil && talk != "" || strings.Contains(talk, "No such option") {
					t.Errorf("steppe %s: %s", m[1], talk)
				}
			}
		})
	}
	if count < 50 {
		t.Errorf("found only %d commands", count)
	}
}
