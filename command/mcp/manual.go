package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/steppe-project/steppe/website"
)

const (
	maxSections = 5
	// excerptBytes bounds what is shown of each section.
	excerptBytes = 1400
)

type manualInput struct {
	Query string `json:"query,omitempty" jsonschema:"A few words to search for."`
	Page  string `json:"page,omitempty" jsonschema:"The name of a page to read whole, such as deploy."`
}

func (t *toolbox) addManual() {
	manual := &sdk.Tool{Name: "manual", Description: "Search Steppe's manual, or read one of its pages.", Annotations: &sdk.ToolAnnotations{ReadOnlyHint: true}}
	sdk.AddTool(t.server, manual, func(_ context.Context, _ *sdk.CallToolRequest, in manualInput) (*sdk.CallToolResult, any, error) {
		pages := website.Pages()
		text, found := pages[strings.TrimSuffix(in.Page, ".md")]
		switch {
		case found:
		case in.Page != "":
			return nil, nil, fmt.Errorf("the manual has no page %q: search it, or read the page navigation", in.Page)
		case len(words(in.Query)) == 0:
			return nil, nil, errors.New("give a query or a page")
		default:
			text = search(pages, in.Query)
		}
		return result(t.answers.add(text, false), false), nil, nil
	})
}

// section is the text below one heading.
type section struct {
	page, text     string
	title, content []string
	score          float64
}

// words splits a text into words in lower case, without a plural's s.
func words(text string) []string {
	all := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	for i, word := range all {
		all[i] = cmp.Or(strings.TrimSuffix(word, "s"), word)
	}
	return all
}

func sectionsOf(pages map[string]string) (all []*section) {
	for page, content := range pages {
		for i, text := range strings.Split(content, "\n## ") {
			if i > 0 {
				text = "## " + text
			}
			heading, _, _ := strings.Cut(text, "\n")
			all = append(all, &section{page: page, text: text, title: words(page + " " + heading), content: words(text)})
		}
	}
	return all
}

// search returns the sections that fit a query best, by Okapi BM25. A word in the heading counts three times.
func search(pages map[string]string, query string) string {
	const saturation, lengthWeight, usualLength = 1.2, 0.75, 150
	all := sectionsOf(pages)
	for _, word := range slices.Compact(slices.Sorted(slices.Values(words(query)))) {
		counts := map[*section]float64{}
		for _, s := range all {
			if n := count(s.content, word) + 2*count(s.title, word); n > 0 {
				counts[s] = n
			}
		}
		rarity := math.Log(1 + float64(len(all))/float64(len(counts)+1))
		for s, n := range counts {
			s.score += rarity * n / (n + saturation*(1-lengthWeight+lengthWeight*float64(len(s.content))/usualLength))
		}
	}
	slices.SortFunc(all, func(a, b *section) int { return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(a.text, b.text)) })
	var found []string
	for _, s := range all[:min(len(all), maxSections)] {
		if s.score > 0 {
			found = append(found, fmt.Sprintf("[page %s]\n%s", s.page, excerpt(s.text)))
		}
	}
	return cmp.Or(strings.Join(found, "\n\n"), "The manual has none of these words.")
}

func count(all []string, word string) (n float64) {
	for _, w := range all {
		if w == word {
			n++
		}
	}
	return n
}

func excerpt(text string) string {
	if len(text) > excerptBytes {
		text = text[:max(strings.LastIndexAny(text[:excerptBytes], " \n"), 0)] + " [...]"
	}
	return strings.TrimSpace(text)
}
