package proxy

import (
	"hash/maphash"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/usage"
)

const (
	// An instance's counts are halved every halfLife while they exceed fewAnswers, so that they describe its last requests on a
	// busy site and on a quiet one.
	halfLife   = 20 * time.Second
	fewAnswers = 40
	// errorMemory is how long a route reports its instances' answers after an error.
	errorMemory = 2 * time.Minute
	// answerMemory is how long the counts of an instance are kept after its last answer.
	answerMemory = time.Hour
)

var pageSeed = maphash.MakeSeed()

// answerLog counts the answers of a route's instances, by which the leader compares a release with the one before it. A request
// that has reached no instance is not in it. The meter's mutex guards it.
type answerLog struct {
	byInstance map[string]*tally
	// goodPages has the hashes of pages whose last answer was good. A page may push out another.
	goodPages *[256]uint32
	lastError time.Time
}

// tally is the part of one instance.
type tally struct {
	usage.Answers
	halved, seen time.Time
	// clients are those with the most errors. A new one takes the place of the least, with its count, so no count is too low.
	clients [4]clientErrors
}

type clientErrors struct {
	client netip.Addr
	errors uint32
}

// noteAnswer counts an instance's answer to the request out.
func (x *exchange) noteAnswer(instance string, out *http.Request, status int) {
	page := ""
	anonymous := out.Header["Cookie"] == nil && out.Header["Authorization"] == nil && x.route.ForwardAuth == nil && x.visitor == nil
	if out.Method == http.MethodGet && out.URL.RawQuery == "" && anonymous && len(out.URL.RawPath) <= usage.MaxPageBytes {
		page = out.URL.RawPath
	}
	x.meter.mu.Lock()
	defer x.meter.mu.Unlock()
	x.meter.answers.add(instance, x.client, page, status, x.began)
}

// add counts an answer. page is empty unless anybody could repeat the request from its path alone.
func (l *answerLog) add(instance string, client netip.Addr, page string, status int, now time.Time) {
	t := l.tallyOf(instance, now)
	hash := maphash.String(pageSeed, page)
	slot, mark := &l.goodPages[uint8(hash)], uint32(hash>>32)
	t.All++
	if status < http.StatusInternalServerError {
		t.InARow = 0
		if page != "" && status < http.StatusBadRequest {
			*slot = mark
		}
		return
	}
	l.lastError = now
	t.addError(customer(client))
	if page != "" && *slot == mark {
		*slot, t.BrokenPage = 0, strings.Clone(page)
	}
}

func (l *answerLog) tallyOf(instance string, now time.Time) *tally {
	if l.byInstance == nil {
		l.byInstance, l.goodPages = map[string]*tally{}, new([256]uint32)
	}
	t := l.byInstance[instance]
	if t == nil {
		t = &tally{Answers: usage.Answers{Instance: instance}, halved: now}
		l.byInstance[instance] = t
	}
	t.seen = now
	if t.All > fewAnswers && now.Sub(t.halved) >= halfLife {
		t.halved, t.All, t.Errors = now, t.All/2, t.Errors/2
		for i := range t.clients {
			t.clients[i].errors /= 2
		}
	}
	return t
}

func (t *tally) addError(client netip.Addr) {
	t.Errors++
	t.InARow++
	place := 0
	for i, c := range t.clients {
		if c.client == client {
			place = i
			break
		}
		if c.errors < t.clients[place].errors {
			place = i
		}
	}
	t.clients[place] = clientErrors{client, t.clients[place].errors + 1}
}

// read forgets the instances that have long gone, and returns the others' counts if there has been an error lately.
func (l *answerLog) read(now time.Time) (list []usage.Answers) {
	maps.DeleteFunc(l.byInstance, func(_ string, t *tally) bool { return now.Sub(t.seen) > answerMemory })
	if now.Sub(l.lastError) > errorMemory {
		return nil
	}
	ids := slices.Sorted(maps.Keys(l.byInstance)) // they are random, so the first ones have both old and new instances
	for _, id := range ids[:min(len(ids), usage.MaxAnswers)] {
		counts := l.byInstance[id].Answers
		for _, c := range l.byInstance[id].clients {
			counts.OfOneClient = max(counts.OfOneClient, c.errors)
		}
		list = append(list, counts)
	}
	return list
}
