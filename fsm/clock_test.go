package fsm_test

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/acl"
)

func TestARewindKeepsTheTimeThatWasLeft(t *testing.T) {
	const year = 365 * 24 * time.Hour
	m := placed(t, levelKeeping)
	now := time.Unix(0, entryTime(m.index+2))
	token := func(id string, made time.Time, ttl time.Duration) *acl.Token {
		return &acl.Token{AccessorID: id, Digest: id, CreateTime: made, ExpirationTime: new(made.Add(ttl))}
	}
	retry := serviceJob("job2")
	retry.Eval = testEval("retry", "job2")
	retry.Eval.WaitUntil = now.Add(year + time.Minute)
	m.must(retry,
		&fsm.EnableACL{Token: token("before", now, 2*year)},
		&fsm.PutACL{Row: acl.Row{Token: token("meanwhile", now.Add(year), time.Hour)}})
	m.must(&fsm.RewindClock{From: now.Add(year).UnixNano()})

	s := m.restored().snap()
	for want, at := range map[time.Duration]time.Time{
		2 * year:    *s.ACLToken("before").ExpirationTime,
		time.Hour:   *s.ACLToken("meanwhile").ExpirationTime,
		time.Minute: s.Eval("retry").WaitUntil,
	} {
		if got := at.Sub(now); got != want {
			t.Errorf("%v are left, want %v", got, want)
		}
	}
}
