package dumpfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/steppe-project/steppe/internal/lazy"
)

// maxStatementBytes is how much of a statement is held in memory. Longer ones are rows or routines, which need no rewriting.
const maxStatementBytes = 1 << 20

// splitter finds the ends of statements in a script for psql. It also splits at the semicolons within a rule or BEGIN ATOMIC, which
// is harmless because those pieces pass unchanged.
type splitter struct {
	in  *bufio.Reader
	out io.Writer
	// comment gets the lines that are comments, and command those that begin with a backslash. It returns what replaces the line.
	comment func(line []byte)
	command func(line string) (string, error)
	// statement returns what replaces a statement. If that is not whole, it must be returned unchanged or refused.
	statement func(text string, whole bool) (string, error)
	// copying is set by statement if rows follow. escapes is set if backslashes are special in all strings.
	copying, escapes bool

	text []byte // of the present statement, as far as it is not written
	long bool   // its beginning is written
	// closer ends the present string, quoted name or comment.
	closer    string
	backslash bool
	depth     int     // of comments
	last      [2]byte // the two bytes before
	line      int
}

var dollarQuote = lazy.Regexp(`^\$([\pL_][\pL\d_]*)?\$`)

func (s *splitter) run() error {
	for s.line = 1; ; {
		_, err := s.in.Peek(1)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if len(s.text) == 0 && !s.long && s.closer == "" {
			err = s.between()
		} else {
			err = s.within()
		}
		if err != nil {
			return err
		}
	}
	if len(s.text) > 0 || s.long || s.copying {
		return errIncomplete
	}
	return nil
}

var errIncomplete = refuse("the file is not a complete dump: it ends early. This makes one: %s", programs["postgres"].command)

func (s *splitter) write(text string) error {
	_, err := io.WriteString(s.out, text)
	return err
}

// between takes one step outside of statements.
func (s *splitter) between() error {
	next, _ := s.in.Peek(2) // run has seen one byte
	switch {
	case string(next) == "--" || next[0] == '\\':
		line, err := piece(s.in)
		if err != nil {
			return err
		}
		if len(line) == s.in.Size() && !endsLine(line) {
			return refuse("line %d of the dump is too long for a comment or a command of psql", s.line)
		}
		replacement := ""
		if line[0] == '-' {
			s.comment(line)
		} else if replacement, err = s.command(string(bytes.TrimSpace(line))); err != nil {
			return err
		}
		s.line++
		return s.write(replacement + "\n")
	case string(next) == "/*":
		_, _ = s.in.Discard(2)
		s.closer, s.depth = "*/", 1
	case next[0] == '\n':
		_, _ = s.in.Discard(1)
		s.line++
		if err := s.write("\n"); err != nil || !s.copying {
			return err
		}
		return s.rows()
	case next[0] <= ' ':
		_, _ = s.in.Discard(1)
	default:
		return s.within()
	}
	return nil
}

// rows passes on the data of COPY.
func (s *splitter) rows() error {
	for begins := true; s.copying; {
		text, err := piece(s.in)
		if errors.Is(err, io.EOF) {
			return errIncomplete
		} else if err != nil {
			return err
		}
		s.copying = !begins || string(text) != "\\.\n" && string(text) != "\\.\r\n"
		if begins = endsLine(text); begins {
			s.line++
		}
		if _, err := s.out.Write(text); err != nil {
			return err
		}
	}
	return nil
}

// lookahead is enough to see the tag of a dollar quote.
const lookahead = 128

// within reads on in a statement or a comment, as far as the buffer reaches.
func (s *splitter) within() error {
	window, err := s.in.Peek(max(s.in.Buffered(), 2*lookahead))
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	limit := len(window)
	if err == nil {
		limit -= lookahead
	}
	leading := s.closer == "*/" && len(s.text) == 0 && !s.long // a comment before a statement
	at, ended := 0, false
	for at < limit && !ended {
		if s.closer != "" {
			at += s.quoted(window[at:])
			ended = leading && s.closer == ""
			continue
		}
		if window[at] == '\\' {
			return refuse("line %d of the dump has a command of psql within a statement", s.line+bytes.Count(window[:at], []byte("\n")))
		}
		ended = window[at] == ';'
		at += s.bare(window[at:])
	}
	s.line += bytes.Count(window[:at], []byte("\n"))
	if !leading {
		s.text = append(s.text, window[:at]...)
	}
	_, _ = s.in.Discard(at) // they are in the buffer
	if leading || !ended && len(s.text) < maxStatementBytes {
		return nil
	}
	return s.flush(ended)
}

func (s *splitter) flush(ended bool) (err error) {
	if s.long {
		_, err = s.out.Write(s.text)
	} else {
		var text string
		if text, err = s.statement(string(s.text), ended); err == nil {
			err = s.write(text)
		}
	}
	s.text, s.long = s.text[:0], !ended
	return err
}

func inName(b byte) bool {
	return b == '_' || b == '$' || b >= 0x80 || b >= '0' && b <= '9' || b|0x20 >= 'a' && b|0x20 <= 'z'
}

// bare returns the length of the token that text begins with, and notes whether that opens a string or a comment.
func (s *splitter) bare(text []byte) int {
	before := s.last
	s.last = [2]byte{text[0], before[0]}
	switch {
	case text[0] == '\'':
		s.closer, s.backslash = "'", s.escapes || before[0]|0x20 == 'e' && !inName(before[1])
	case text[0] == '"':
		s.closer = `"`
	case text[0] == '$' && !inName(before[0]):
		s.closer, s.last[0] = string(dollarQuote().Find(text[:min(len(text), lookahead)])), ' '
		return max(len(s.closer), 1)
	case bytes.HasPrefix(text, []byte("--")):
		s.closer = "\n"
	case bytes.HasPrefix(text, []byte("/*")):
		s.closer, s.depth = "*/", 1
		return 2
	}
	return 1
}

// quoted is like bare, within a string or a comment.
func (s *splitter) quoted(text []byte) int {
	switch {
	case s.closer == "'" && len(text) > 1 && (text[0] == '\\' && s.backslash || text[0] == '\'' && text[1] == '\''):
		return 2
	case s.closer == "*/" && bytes.HasPrefix(text, []byte("/*")):
		s.depth++
		return 2
	case text[0] != s.closer[0] || !bytes.HasPrefix(text, []byte(s.closer)):
		return 1
	}
	n := len(s.closer)
	if s.depth = max(s.depth-1, 0); s.depth == 0 {
		s.closer = ""
	}
	return n
}
