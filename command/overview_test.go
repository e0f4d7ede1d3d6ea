package command

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
)

func TestHelpFitsOneScreen(t *testing.T) {
	_, out, _ := invoke("help")
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
	if len(lines) > 40 {
		t.Errorf("steppe help prints %d lines, more than 40", len(lines))
	}
	for _, line := range lines {
		if len(line) > 80 {
			t.Errorf("wider than 80 columns: %s", line)
		}
	}
	if last := lines[len(lines)-1]; !strings.HasSuffix(last, "steppe help all") {
		t.Errorf("the last line does not say how to list all commands: %s", last)
	}
	if _, _, alone := invoke(); alone != out {
		t.Errorf("steppe without arguments prints another text:\n%s", alone)
	}
}

func TestHelpNamesEachFirstWordOnce(t *testing.T) {
	named := map[string]int{}
	for _, c := range commonCommands {
		named[c.name]++
	}
	for _, subject := range subjects {
		for name := range strings.FieldsSeq(subject.names) {
			named[name]++
		}
	}
	for name := range named {
		if code, _, talk := invoke("help", name); code != base.ExitOK {
			t.Errorf("steppe help %s: %s", name, talk)
		}
	}
	for _, c := range Tree() {
		if word := strings.Fields(c.Name)[0]; named[word] != 1 {
			t.Errorf("steppe help names %s %d times: give it one place in overview.go", word, named[word])
		}
	}
}

func TestHelpBeginsWithExamplesAndGroupsManyOptions(t *testing.T) {
	const most = 15
	for _, c := range Tree() {
		sections := regexp.MustCompile(`(?m)^\S.*:$`).Split(c.Help(), -1)
		if lines := strings.Count(sections[0], "\n"); lines > 5 || !strings.Contains(sections[1], strings.Split(c.Example, "\n")[0]) {
			t.Errorf("the help of %s does not begin with its examples", c.Name)
		}
		for _, section := range sections {
			if n := strings.Count(section, "\n  -"); n > most {
				t.Errorf("the help of %s has %d options under one heading: group them in base/groups.go", c.Name, n)
			}
		}
		for _, name := range c.GroupedOptions() {
			if !slices.Contains(c.FlagNames(), "-"+name) {
				t.Errorf("base/groups.go names -%s, which the help of %s lacks", name, c.Name)
			}
		}
	}
}

func TestHelpExplainsTheOptionsOfAllCommandsOnce(t *testing.T) {
	_, own, _ := invoke("help", "ps")
	_, shared, _ := invoke("help", "options")
	if !strings.Contains(own, "-namespace") || strings.Contains(own, "STEPPE_NAMESPACE") || !strings.Contains(shared, "STEPPE_NAMESPACE") {
		t.Errorf("want -namespace named in the first text, and explained in the second:\n%s\n%s", own, shared)
	}
}

func TestHelpAllListsEveryCommand(t *testing.T) {
	_, out, _ := invoke("help", "all")
	for _, c := range Tree() {
		if !strings.Contains(out, "\n  "+c.Name+"  ") {
			t.Errorf("steppe help all does not list %s", c.Name)
		}
	}
}
