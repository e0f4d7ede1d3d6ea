package model

import (
	"testing"
	"time"
)

func TestAway(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(1000+s, 0) }
	away := LeaseSince(at(0), LeaseTTL)
	away.Away(at(1), at(1), time.Minute)
	if away.Silent(at(50)) != 0 || !away.Over(at(58)) {
		t.Errorf("the lease counts from %v: it has to last through most of the grace, and end before it", away.From().Sub(at(0)))
	}
	away.Back(at(10))
	if away.Over(at(11)) || !away.Over(at(13)) {
		t.Errorf("after a registration at 10s the lease counts from %v", away.From().Sub(at(0)))
	}
	late := LeaseSince(at(0), LeaseTTL)
	late.Away(at(3), at(3), time.Minute)
	if !late.Over(at(3)) {
		t.Error("a lease that was over lasts again")
	}
}
