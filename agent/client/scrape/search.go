package scrape

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	prometheus "github.com/prometheus/common/model"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Limits on the size of a response, and on the series of one metric.
const (
	maxBytes     = 10 << 20
	maxLineBytes = 64 << 10
	maxSeries    = 10_000

	// batchBytes is how much text is parsed at once.
	batchBytes = 16 << 10
)

var (
	errTooLarge = fmt.Errorf("the answer has more than %d MiB: serve fewer series, or this metric under a path of its own", maxBytes>>20)
	errLongLine = fmt.Errorf("a line has more than %d KiB: check that the path serves Prometheus' text format", maxLineBytes>>10)
	errTooMany  = fmt.Errorf("it has more than %d series: serve it with fewer labels", maxSeries)
)

// search adds up the series of one metric. Only their lines are parsed, a few at a time, so that a large page takes
// no more memory than a small one.
type search struct {
	metric *model.ScalingMetric
	// name is the series name that was found: the metric's name, or else that name with the suffix _total.
	name   string
	lines  []byte
	series int
	// kinds holds the metric types that the page declares, by name.
	kinds map[string]string

	sum     float64
	matched bool
	err     error
}

// scan passes each line of a metrics page to all searches.
func scan(page io.Reader, searches []*search) error {
	lines := bufio.NewScanner(page)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		line := bytes.TrimSpace(lines.Bytes())
		for _, s := range searches {
			s.take(line)
		}
	}
	for _, s := range searches {
		s.parse()
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return errLongLine
	}
	return lines.Err()
}

// family returns a name without the suffix that the series of a counter, histogram or summary have.
func family(name string) string {
	for _, suffix := range []string{"_total", "_count", "_sum", "_bucket"} {
		if stem, found := strings.CutSuffix(name, suffix); found {
			return stem
		}
	}
	return name
}

func (s *search) take(line []byte) {
	wanted := s.metric.Name
	if rest, isType := bytes.CutPrefix(line, []byte("# TYPE ")); isType {
		name, kind, _ := strings.Cut(string(rest), " ")
		if name == wanted || name == wanted+"_total" || name == family(wanted) {
			seq.Put(&s.kinds, name, strings.TrimSpace(kind))
		}
		return
	}
	if len(line) < len(wanted) || string(line[:len(wanted)]) != wanted {
		return
	}
	end := bytes.IndexAny(line, "{ \t")
	if end < 0 {
		end = len(line)
	}
	switch name := string(line[:end]); {
	case name == s.name:
	case name == wanted, name == wanted+"_total" && s.name == "":
		*s = search{metric: s.metric, kinds: s.kinds, name: name}
	default:
		return
	}
	s.series++
	if s.series > maxSeries {
		s.err = errTooMany
		return
	}
	s.lines = append(append(s.lines, withoutExemplar(line)...), '\n')
	if len(s.lines) >= batchBytes {
		s.parse()
	}
}

// withoutExemplar strips an OpenMetrics exemplar from a sample line.
func withoutExemplar(line []byte) []byte {
	if i := bytes.LastIndex(line, []byte(" # {")); i >= 0 {
		return line[:i]
	}
	return line
}

// parse parses the buffered lines, and adds the series that match the metric's labels to the sum.
func (s *search) parse() {
	parser := expfmt.NewTextParser(prometheus.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(s.lines))
	s.lines = s.lines[:0]
	if err != nil {
		s.err = errors.New("its value is not a number, or its line is not in Prometheus' text format")
		return
	}
	for _, series := range families[s.name].GetMetric() {
		if s.matches(series) {
			s.matched = true
			s.sum += series.GetUntyped().GetValue()
		}
	}
}

// problem returns the reason why the sum is not a valid reading, if any. Call it after the page has been scanned.
func (s *search) problem() error {
	switch {
	case s.err != nil:
		return s.err
	case s.series == 0:
		return errors.New("the page has no metric of this name")
	case !s.matched:
		return errors.New("none of its series has these labels")
	case math.IsNaN(s.sum) || math.IsInf(s.sum, 0) || s.sum < 0:
		return fmt.Errorf("its value is %g, and not a number from 0 upwards", s.sum)
	}
	return nil
}

func (s *search) matches(series *dto.Metric) bool {
	for name, want := range s.metric.Labels {
		value := "" // as in PromQL, an absent label is an empty one
		if i := slices.IndexFunc(series.Label, func(l *dto.LabelPair) bool { return l.GetName() == name }); i >= 0 {
			value = series.Label[i].GetValue()
		}
		if value != want {
			return false
		}
	}
	return true
}

// isCounter reports whether the metric is a counter, judging by its declared type, or else by its name.
func (s *search) isCounter() bool {
	switch s.kinds[s.name] {
	case "counter":
		return true
	case "gauge":
		return false
	}
	kind := s.kinds[family(s.name)]
	return strings.HasSuffix(s.name, "_total") || family(s.name) != s.name && (kind == "histogram" || kind == "summary")
}
