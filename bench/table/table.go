package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
)

// part is a group of rows that is measured and written together.
type part struct {
	name     string
	root     bool
	fullOnly bool     // -quick leaves it out
	commands []string // for sh; {a,b} is a in a full run and b in a quick one
	rows     []row
}

// row is one figure. Its patterns are regular expressions in which # is the number.
type row struct {
	name, unit  string
	find        string  // pattern for the figure; the worst match is used
	per         string  // pattern for a number by which the figure is divided
	scale       float64 // the figure is multiplied by this
	most, least float64 // the target, if there is one
	without     string  // text to show if the figure is optional and missing from the output
}

var errNoFigure = errors.New("the output has no such figure")

func numbers(pattern, output string) ([]float64, error) {
	re := regexp.MustCompile("(?m)" + strings.Replace(pattern, "#", `(-?[0-9.]+(?:e[-+][0-9]+)?)`, 1))
	var all []float64
	for _, m := range re.FindAllStringSubmatch(output, -1) {
		v, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	if len(all) == 0 {
		return nil, errNoFigure
	}
	return all, nil
}

func (r row) value(output string) (float64, error) {
	all, err := numbers(r.find, output)
	if err != nil {
		return 0, err
	}
	v := slices.Max(all)
	if r.least > 0 {
		v = slices.Min(all)
	}
	if r.per != "" {
		if all, err = numbers(r.per, output); err != nil {
			return 0, err
		}
		v /= all[0]
	}
	return v * cmp.Or(r.scale, 1), nil
}

func (r row) format(v float64) string {
	if v >= 100 {
		return humanize.Commaf(math.Round(v)) + r.unit
	}
	return strconv.FormatFloat(v, 'g', 3, 64) + r.unit
}

func (r row) judge(v float64) (target, verdict string) {
	met := v <= r.most
	switch {
	case r.least > 0:
		target, met = "≥ "+r.format(r.least), v >= r.least
	case r.most > 0:
		target = "≤ " + r.format(r.most)
	default:
		return "", ""
	}
	if !met {
		return target, "**missed**"
	}
	return target, "met"
}

// render makes the part's heading and rows from the output of its commands.
func (p part) render(output, machine string) (string, error) {
	var b strings.Builder
	fmt.Fprintf(&b, "| **%s** (%s) | | | |\n", p.name, machine)
	for _, r := range p.rows {
		v, err := r.value(output)
		figure := r.format(v)
		target, verdict := r.judge(v)
		if errors.Is(err, errNoFigure) && r.without != "" {
			figure, verdict = r.without, ""
		} else if err != nil {
			return "", fmt.Errorf("%s: %w", r.name, err)
		}
		if v < 0 {
			return "", fmt.Errorf("%s: %s is below zero, so it is noise: measure again on a quiet machine", r.name, figure)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", r.name, figure, target, verdict)
	}
	return b.String(), nil
}

// section matches the part's heading and rows in the page.
func (p part) section() *regexp.Regexp {
	return regexp.MustCompile(`(?m)^\| \*\*` + p.name + `\*\*.*\n(?:\| [^*].*\n)*`)
}

// replace puts rows into the page. The table ends the page, so a new part is appended.
func (p part) replace(page, rows string) string {
	if !p.section().MatchString(page) {
		return page + rows
	}
	return p.section().ReplaceAllLiteralString(page, rows)
}
