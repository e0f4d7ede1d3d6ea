package dockerfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
)

// standardSyntax matches Docker's own frontend, at any registry and in any version.
var standardSyntax = lazy.Regexp(`(^|/)docker/dockerfile(-upstream)?([:@]|$)`)

// paddedWord matches a line that looks like the end of a heredoc, but is none.
var paddedWord = lazy.Regexp(`(?m)^([ \t]+\w+[ \t]*|\w+[ \t]+)$`)

// file is a Dockerfile in which nothing is expanded yet.
type file struct {
	name   string
	escape rune
	args   []*instructions.ArgCommand // those before the first FROM
	stages []instructions.Stage
	target int
}

// Check finds the mistakes that show without the base images, so that a command can report them before it uploads anything.
func Check(text []byte, o Options) error {
	_, err := parse(text, o)
	return err
}

func parse(text []byte, o Options) (*file, error) {
	f := &file{name: cmp.Or(o.Name, "Dockerfile")}
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("%s is larger than %d KiB: move its scripts into files", f.name, MaxBytes>>10)
	}
	text, err := textfile.Decode(f.name, text)
	if err != nil {
		return nil, err
	}
	if syntax, _, where, ok := parser.DetectSyntax(text); ok && !o.Outline && !standardSyntax().MatchString(strings.TrimSpace(syntax)) {
		return nil, f.at(lineOf(where), fmt.Errorf("the syntax %q is not supported: use docker/dockerfile", syntax))
	}
	parsed, err := parser.Parse(bytes.NewReader(text))
	if located, ok := errors.AsType[*parser.LocationError](err); ok {
		if bytes.Contains(text, []byte("<<")) && paddedWord().Match(text) {
			err = fmt.Errorf("%w; the word that ends a heredoc must have no spaces around it", err)
		}
		return nil, f.at(lineOf(located.Locations[0]), err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.name, err)
	}
	if len(parsed.AST.Children) > MaxInstructions {
		return nil, fmt.Errorf("%s has more than %d instructions: join some of them", f.name, MaxInstructions)
	}
	f.escape = parsed.EscapeToken
	for _, node := range parsed.AST.Children {
		if err := f.add(node); err != nil {
			return nil, f.at(node.StartLine, explain(node.Original, err))
		}
	}
	return f, f.choose(o.Target)
}

func (f *file) add(node *parser.Node) error {
	if !utf8.ValidString(node.Original) {
		return errors.New("the line is not UTF-8: save the file as UTF-8")
	}
	parsed, err := instructions.ParseInstruction(node)
	switch c := parsed.(type) {
	case *instructions.Stage:
		if err == nil {
			f.stages = append(f.stages, *c)
		}
	case instructions.Command:
		if len(f.stages) > 0 {
			f.stages[len(f.stages)-1].AddCommand(c)
		} else if arg, ok := c.(*instructions.ArgCommand); ok {
			f.args = append(f.args, arg)
		} else {
			return errors.New("only ARG may come before the first FROM")
		}
	}
	return err
}

func (f *file) choose(target string) error {
	if len(f.stages) == 0 {
		return fmt.Errorf("%s has no FROM: begin it with the base image, such as FROM debian", f.name)
	}
	f.target = len(f.stages) - 1
	if target != "" {
		f.target = f.named(target, len(f.stages))
	}
	if f.target != NoStage {
		return nil
	}
	var names []string
	for _, s := range f.stages {
		if s.Name != "" {
			names = append(names, s.Name)
		}
	}
	return fmt.Errorf("%s has no stage %q; its named stages are: %s", f.name, target, cmp.Or(strings.Join(names, ", "), "none"))
}

// named returns the last stage with a name among the first n, or NoStage.
func (f *file) named(name string, n int) int {
	for i := n - 1; i >= 0; i-- {
		if strings.EqualFold(f.stages[i].Name, name) {
			return i
		}
	}
	return NoStage
}

// at gives an error a line, unless it has one from another stage.
func (f *file) at(line int, err error) error {
	if _, ok := errors.AsType[*Error](err); ok || err == nil {
		return err
	}
	return &Error{Name: f.name, Line: line, Err: err}
}

func lineOf(where []parser.Range) int {
	if len(where) == 0 {
		return 1
	}
	return max(where[0].Start.Line, 1)
}

// explain points out a character that a web page or a word processor has left in a faulty line.
func explain(line string, err error) error {
	for _, r := range line {
		if r > unicode.MaxASCII && unicode.In(r, unicode.Zs, unicode.Cf, unicode.Dash, unicode.Quotation_Mark) {
			return fmt.Errorf("%w; the line has an invisible or typographic character (%U): type it again", err, r)
		}
	}
	return err
}
