package mcp

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	// pageBytes is about 2,000 of a model's tokens.
	pageBytes = 8000
	// maxOutput bounds what is kept of one answer, and maxAnswers how many long ones can be paged through.
	maxOutput  = 1 << 20
	maxAnswers = 16

	hidden = "[hidden]"
)

// output collects what commands print. Past maxOutput it keeps the end, where failures are.
type output struct {
	text    []byte
	dropped bool
	// progress gets the newest line.
	progress func(line string)
}

func (o *output) Write(data []byte) (int, error) {
	o.text = append(o.text, data...)
	if len(o.text) > 2*maxOutput {
		o.text, o.dropped = slices.Clone(o.text[len(o.text)-maxOutput:]), true
	}
	if end := bytes.LastIndexByte(o.text, '\n'); o.progress != nil && end > 0 {
		o.progress(string(o.text[bytes.LastIndexByte(o.text[:end], '\n')+1 : end]))
	}
	return len(data), nil
}

func (o *output) String() string {
	if !o.dropped {
		return string(o.text)
	}
	_, whole, _ := bytes.Cut(o.text, []byte("\n")) // a secret that is cut in two would not be recognised
	return "[The beginning is left out, because the output is too long.]\n" + string(whole)
}

var (
	escapes    = lazy.Regexp(`\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f]`)
	privateKey = lazy.Regexp(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|$)`)
	knownKeys  = lazy.Regexp(`\b(` + apps.KnownKeys + `|eyJ[\w-]+\.[\w-]+\.[\w-]+)`) // the last is a JWT
	// Each of these has what stays as its first group.
	urlPassword   = lazy.Regexp(`(\w://[^\s:/@]*:)[^\s/@]+@`)
	authorization = lazy.Regexp(`(?i)(\b(?:bearer|authorization"?: "?basic) )[\w.~+/=-]{8,}`)

	// assignment matches what stands before a value, with the name as its first group.
	assignment    = lazy.Regexp(`([\w.-]+)(?:=["']?|["']?: *["']|["'] *=> *["'])`)
	assignedValue = lazy.Regexp(`^[^\s"'&,;]{6,}`)
)

// redact hides the agent's token, and what looks like a secret. It cannot know the values of an app's secrets, which the role may not read.
func redact(text, token string) string {
	text = escapes().ReplaceAllString(strings.ToValidUTF8(text, "?"), "")
	if token != "" {
		text = strings.ReplaceAll(text, token, hidden)
	}
	text = privateKey().ReplaceAllString(text, hidden)
	text = knownKeys().ReplaceAllString(text, hidden)
	text = urlPassword().ReplaceAllString(text, "${1}"+hidden+"@")
	text = authorization().ReplaceAllString(text, "${1}"+hidden)
	return hideAssigned(text)
}

// hideAssigned hides the values whose names announce a secret.
func hideAssigned(text string) string {
	var out strings.Builder
	done, judged := 0, 0
	for _, match := range assignment().FindAllStringSubmatchIndex(text, -1) {
		name, start := text[match[2]:match[3]], match[1]
		isException := strings.HasSuffix(name, "Error") // Python's KeyError names the variable that is missing
		if start < judged || isException || !apps.HasSecretWord(name) {
			continue
		}
		value := assignedValue().FindString(text[start:])
		judged = start + len(value)
		if apps.LooksSecret(name, value) {
			out.WriteString(text[done:start] + hidden)
			done = judged
		}
	}
	return out.String() + text[done:]
}

// split cuts text into pages, between lines where it can.
func split(text string) (pages []string) {
	for len(text) > pageBytes {
		end := strings.LastIndexByte(text[:pageBytes], '\n') + 1
		if end < pageBytes/2 {
			end = pageBytes
			for !utf8.RuneStart(text[end]) {
				end--
			}
		}
		pages, text = append(pages, text[:end]), text[end:]
	}
	return append(pages, text)
}

// answers keeps the pages of the last long answers, which are numbered from 1.
type answers struct {
	mu    sync.Mutex
	last  int
	pages map[int][]string
}

// add returns the first page of a text, or its end.
func (a *answers) add(text string, fromEnd bool) string {
	pages := split(text)
	if len(pages) == 1 {
		return text
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pages == nil {
		a.pages = map[int][]string{}
	}
	a.last++
	a.pages[a.last] = pages
	delete(a.pages, a.last-maxAnswers)
	if !fromEnd {
		return pages[0] + footer(a.last, "Page 1", len(pages))
	}
	if n := len(pages); len(pages[n-1]) < pageBytes/2 { // a few lines would not show why something has failed
		return pages[n-2] + pages[n-1] + footer(a.last, fmt.Sprintf("Pages %d and %d", n-1, n), n)
	}
	return pages[len(pages)-1] + footer(a.last, fmt.Sprint("Page ", len(pages)), len(pages))
}

func (a *answers) page(answer, page int) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	pages := a.pages[answer]
	switch {
	case pages == nil:
		return "", fmt.Errorf("there is no answer %d: only the last %d long ones are kept", answer, maxAnswers)
	case page < 1 || page > len(pages):
		return "", fmt.Errorf("answer %d has the pages 1 to %d", answer, len(pages))
	}
	return pages[page-1] + footer(answer, fmt.Sprint("Page ", page), len(pages)), nil
}

func footer(answer int, shown string, pages int) string {
	return fmt.Sprintf("\n[%s of %d. For another, call the tool more with answer=%d.]", shown, pages, answer)
}
