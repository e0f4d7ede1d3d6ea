package dockerfile

import (
	"fmt"
	"regexp"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/textfile"
)

// Use is a place where a Dockerfile names an image.
type Use struct {
	Image string
	line  int
	// written is the name before its variables are expanded, and before is a regular expression for what precedes it.
	before, written string
}

// Outline plans a Dockerfile without its base images.
func Outline(text []byte, target string, args map[string]string) (*Plan, error) {
	return New(text, Options{Target: target, Args: args, Outline: true, Image: func(string) (*v1.ConfigFile, error) { return &v1.ConfigFile{}, nil }})
}

// Rebase replaces images by others wherever a target uses them. All lines keep their numbers.
func Rebase(text []byte, target string, args, images map[string]string) ([]byte, error) {
	plan, err := Outline(text, target, args)
	if err != nil {
		return nil, err
	}
	lines := strings.SplitAfter(string(textfile.Unchecked(text)), "\n") // Outline has checked it
	for _, use := range plan.Uses {
		if image := images[use.Image]; image != "" && !use.replace(lines[use.line-1:], image) {
			return nil, fmt.Errorf("line %d of the Dockerfile: %s cannot be replaced by %s: write its name in one piece", use.line, use.Image, image)
		}
	}
	return []byte(strings.Join(lines, "")), nil
}

func (u Use) replace(lines []string, image string) bool {
	word := regexp.MustCompile(u.before + `(` + regexp.QuoteMeta(strings.ToValidUTF8(u.written, "")) + `)(?:[\s,"'\\]|$)`)
	for i, line := range lines {
		if at := word.FindStringSubmatchIndex(line); at != nil && !strings.HasPrefix(strings.TrimSpace(line), "#") {
			lines[i] = line[:at[2]] + image + line[at[3]:]
			return true
		}
	}
	return false
}
