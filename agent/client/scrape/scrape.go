// Package scrape reads metrics from a node's instances, for the scaling blocks that refer to them.
//
// Contract and invariants:
//
//   - Only the instance's own port is asked, and no redirect is followed.
//   - A pass takes at most the time patience, however many instances hang. Memory and work for each are bounded.
//   - A reading is a finite number that is not negative, or a problem that names its cause. It never quotes the
//     instance's response, which the reader of a job need not be allowed to see.
//   - A counter gives its rate. So it has no reading at first, nor right after it was reset.
//
// Example:
//
//	var s scrape.Scraper
//	readings := s.Pass(ctx, time.Now(), instances)
package scrape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	patience       = 3 * time.Second
	defaultPath    = "/metrics"
	maxHeaderBytes = 64 << 10
)

// Instance is a running allocation with the metrics to scrape from it.
type Instance struct {
	AllocID string
	Metrics []*model.ScalingMetric
	// Dial connects to a port of the instance, given by label or number.
	Dial func(ctx context.Context, port string) (net.Conn, error)
}

// Scraper scrapes metrics from allocations, and remembers counter values between scrapes. Its zero value is ready to use. It is
// not safe for concurrent use.
type Scraper struct {
	counters map[counterKey]count
}

// counterKey identifies a counter across scrapes. It includes the metric's settings, because an update may change them while
// the instance keeps running.
type counterKey struct{ allocID, settings string }

type count struct {
	value float64
	at    time.Time
}

// page is one metrics endpoint of an instance, with the metrics to read from it.
type page struct {
	instance   Instance
	port, path string
	searches   []*search
	err        error
}

// Pass scrapes all instances at once.
func (s *Scraper) Pass(ctx context.Context, now time.Time, instances []Instance) []usage.Reading {
	if len(instances) == 0 {
		s.counters = nil
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	pages := pagesOf(instances)
	var running sync.WaitGroup
	for _, p := range pages {
		running.Go(func() { p.err = p.fetch(ctx) })
	}
	running.Wait()
	return s.readings(now, pages)
}

func pagesOf(instances []Instance) (all []*page) {
	for _, in := range instances {
		var own []*page
		for _, m := range in.Metrics {
			path := cmp.Or(m.Path, defaultPath)
			i := slices.IndexFunc(own, func(p *page) bool { return p.port == m.Port && p.path == path })
			if i < 0 {
				i = len(own)
				own = append(own, &page{instance: in, port: m.Port, path: path})
			}
			own[i].searches = append(own[i].searches, &search{metric: m})
		}
		all = append(all, own...)
	}
	return all
}

func (s *Scraper) readings(now time.Time, pages []*page) (out []usage.Reading) {
	before := s.counters
	s.counters = map[counterKey]count{}
	for _, p := range pages {
		for _, found := range p.searches {
			m := found.metric
			r := usage.Reading{AllocID: p.instance.AllocID, Metric: m.Name, Value: found.sum}
			err := p.err
			if err == nil {
				err = found.problem()
			}
			if err != nil {
				r.Value = 0
				r.Problem = fmt.Sprintf("port %s: %v", p.port, err)
			} else if found.isCounter() {
				key := counterKey{r.AllocID, fmt.Sprint(m.Name, p.port, p.path, m.Labels)}
				s.counters[key] = count{found.sum, now}
				last, known := before[key]
				if !known || found.sum < last.value || !now.After(last.at) {
					continue
				}
				r.Value = (found.sum - last.value) / now.Sub(last.at).Seconds()
			}
			out = append(out, r)
		}
	}
	return out
}

// fetch requests the metrics page, and passes its lines to the search for each metric.
func (p *page) fetch(ctx context.Context) error {
	conn, err := p.instance.Dial(ctx, p.port)
	if err != nil {
		return cause(ctx, err, err.Error())
	}
	defer conn.Close()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+conn.RemoteAddr().String()+p.path, nil)
	if err != nil {
		return errors.New("the path is not that of a URL")
	}
	request.Header.Set("Accept", "text/plain;version=0.0.4, */*;q=0.1")
	request.Header.Set("User-Agent", "Steppe")
	transport := &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return cause(ctx, err, "the answer is not plain HTTP")
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the answer has the status %d: check the metric's path", response.StatusCode)
	}
	body := &io.LimitedReader{R: response.Body, N: maxBytes + 1}
	err = scan(body, p.searches)
	switch {
	case body.N == 0:
		return errTooLarge
	case err == nil || errors.Is(err, errLongLine):
		return err
	}
	return cause(ctx, err, "the answer breaks off")
}

// cause converts a timeout or a refused connection to a readable error. For other errors, it uses the argument otherwise as the message.
func cause(ctx context.Context, err error, otherwise string) error {
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("there is no complete answer within %s", patience)
	case errors.Is(err, syscall.ECONNREFUSED):
		return errors.New("nothing listens there")
	}
	return errors.New(otherwise)
}
