package failover

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model/replica"
)

// takeover returns how long after its last report a silent primary is replaced.
func takeover(change func(*Facts)) time.Duration {
	p := &replica.Pair{Mode: replica.InSync, Slot: "s", Primary: replica.Member{VolumeID: "a"}, Replica: replica.Member{VolumeID: "b"}}
	f := &Facts{Wanted: true, Primary: Side{Restart: 1}, Replica: Side{Report: Report{State: Standby, Streams: true}}}
	var loop Loop
	start := time.Now()
	loop.Step(start, p, f)
	f.Replica.Streams = false
	change(f)
	for passed := time.Second; passed < time.Hour; passed += time.Second {
		if next := loop.Step(start.Add(passed), p, f).Next; next != nil && next.Takeover != nil {
			return passed
		}
	}
	return time.Hour
}

func TestWhenASilentPrimaryIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Facts)
		want   time.Duration
	}{
		"it has failed":            {func(*Facts) {}, 5 * time.Second},
		"it restarts":              {func(f *Facts) { f.Primary.Restart = 2 }, 32 * time.Second},
		"it still sends its log":   {func(f *Facts) { f.Replica.Streams = true }, time.Hour},
		"it hangs":                 {func(f *Facts) { f.Replica.Streams, f.Primary.Unhealthy = true, true }, 30 * time.Second},
		"its node is lost as well": {func(f *Facts) { f.Primary.Restart, f.Primary.Lost = 2, true }, time.Second},
	} {
		if got := takeover(c.change); got != c.want {
			t.Errorf("%s: the replica takes over after %v, want %v", name, got, c.want)
		}
	}
}

func TestASwitchWaitsForTheSettings(t *testing.T) {
	p := &replica.Pair{Mode: replica.InSync, Slot: "s", Switching: true, Primary: replica.Member{VolumeID: "a"}, Replica: replica.Member{VolumeID: "b"}}
	f := &Facts{
		Wanted:  true,
		Primary: Side{Report: Report{State: Primary, Ready: true, Slot: "s", WaitsFor: "s", Position: 1, Confirmed: 1, Settings: "old"}},
		Replica: Side{Report: Report{State: Standby, Ready: true, Streams: true, Settings: "old"}},
	}
	var loop Loop
	now := time.Now()
	want := func(when string, primary, standby Action) {
		if d := loop.Step(now, p, f); d.Primary.Action != primary || d.Replica.Action != standby {
			t.Errorf("%s: got %+v, want the orders %q and %q", when, d, primary, standby)
		}
		now = now.Add(time.Second)
	}
	want("before a change can have been reported", "", "")
	f.Primary.Settings = "new"
	want("while they differ", "", Mirror)
	f.Replica.Settings = "new"
	want("once they have arrived", Stop, "")
}

func TestAPrimaryThatDiesWithAChangeOfSettings(t *testing.T) {
	after := func(change func(*Report)) *replica.Pair {
		p := &replica.Pair{Mode: replica.InSync, Slot: "s", Primary: replica.Member{VolumeID: "a"}, Replica: replica.Member{VolumeID: "b"}}
		f := &Facts{
			Wanted:  true,
			Primary: Side{Report: Report{State: Primary, Ready: true, Slot: "s", WaitsFor: "s", Position: 1, Confirmed: 1, Settings: "old", Rules: "old"}},
			Replica: Side{Report: Report{State: Standby, Ready: true, Settings: "old", Rules: "old"}},
		}
		change(&f.Primary.Report)
		var loop Loop
		for now, i := time.Now(), 0; i < 60 && p.Takeover == nil; now, i = now.Add(time.Second), i+1 {
			p = cmp.Or(loop.Step(now, p, f).Next, p)
			f.Primary = Side{Lost: true}
		}
		return p
	}
	if p := after(func(r *Report) { r.Rules = "new" }); p.Takeover != nil || p.Mode != replica.Alone || !strings.Contains(p.Problem, "pg_hba.conf") {
		t.Errorf("a replica with the earlier pg_hba.conf must wait for an operator: %+v", p)
	}
	if p := after(func(r *Report) { r.Settings = "new" }); p.Takeover == nil || !strings.Contains(p.Takeover.Cause, "ALTER SYSTEM") {
		t.Errorf("the takeover must name the missing setting: %+v", p.Takeover)
	}
	if p := after(func(*Report) {}); p.Takeover == nil || strings.Contains(p.Takeover.Cause, "ALTER SYSTEM") {
		t.Errorf("nothing is missing: %+v", p.Takeover)
	}
}

func TestANewLeaderLearnsFromTheReplica(t *testing.T) {
	for announced, takesOver := range map[string]bool{"": true, "old old": true, "new old": true, "old new": false} {
		p := &replica.Pair{Mode: replica.InSync, Slot: "s", Asynchronous: true, Replica: replica.Member{VolumeID: "b"}}
		standby := Report{State: Standby, Settings: "old", Rules: "old", Announced: announced}
		var loop Loop
		p = cmp.Or(loop.Step(time.Now(), p, &Facts{Wanted: true, Primary: Side{Lost: true}, Replica: Side{Report: standby}}).Next, p)
		if (p.Takeover != nil) != takesOver {
			t.Fatalf("after the announcement %q: %+v", announced, p)
		}
		if !takesOver {
			continue
		}
		if cause := p.Takeover.Cause; strings.Contains(cause, "ALTER SYSTEM") != (announced == "new old") || !strings.Contains(cause, "synchronous_commit") {
			t.Errorf("after the announcement %q, the cause is %q", announced, cause)
		}
	}
}

// run steps a pair that is in sync once a second, and returns its record after a time. change is called before each step.
func run(seconds int, change func(second int, f *Facts)) *replica.Pair {
	p := &replica.Pair{Mode: replica.InSync, Slot: "s", Primary: replica.Member{VolumeID: "a"}, Replica: replica.Member{VolumeID: "b"}}
	f := &Facts{
		Wanted:  true,
		Primary: Side{Report: Report{State: Primary, Health: Writes, Ready: true, Slot: "s", WaitsFor: "s", Position: 9, Confirmed: 9}},
		Replica: Side{Report: Report{State: Standby, Health: Writes, Ready: true, Streams: true, Position: 9}},
	}
	var loop Loop
	for now, i := time.Now(), 0; i < seconds && p.Takeover == nil; now, i = now.Add(time.Second), i+1 {
		change(i, f)
		p = cmp.Or(loop.Step(now, p, f).Next, p)
	}
	return p
}

func TestWhenAPrimaryThatCannotWriteIsReplaced(t *testing.T) {
	hangs := func(second int, f *Facts) {
		f.Primary.Health, f.Primary.Age = CannotWrite, time.Duration(10+second)*time.Second
		f.Primary.Position = 10 // its last report had a commit under way
	}
	for name, c := range map[string]struct {
		change   func(int, *Facts)
		replaced bool
	}{
		"its disk hangs":      {hangs, true},
		"its disk is full":    {func(_ int, f *Facts) { f.Primary.Health = CannotWrite }, true},
		"for a moment":        {func(i int, f *Facts) { f.Primary.Health = map[bool]Health{true: CannotWrite, false: Writes}[i%5 > 0] }, false},
		"it is only slow":     {func(i int, f *Facts) { hangs(i, f); f.Primary.Health = Slow }, false},
		"its log still grows": {func(i int, f *Facts) { hangs(i, f); f.Replica.Position += uint64(i % 3 / 2) }, false},
		"both disks hang":     {func(i int, f *Facts) { hangs(i, f); f.Replica.Age = f.Primary.Age }, false},
		"the replica is full": {func(i int, f *Facts) { hangs(i, f); f.Replica.Cramped = true }, false},
		"its report is old too": {func(i int, f *Facts) {
			hangs(i, f)
			f.Primary.Health, f.Replica.Streams, f.Replica.Position = Slow, false, 11
		}, false},
	} {
		p := run(12, c.change)
		if replaced := p.Takeover != nil; replaced != c.replaced || !replaced && p.Mode != replica.InSync {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestASlowPrimaryGoesOnWithoutALostReplica(t *testing.T) {
	p := run(10, func(i int, f *Facts) {
		f.Replica = Side{}
		f.Primary.Health, f.Primary.Position, f.Primary.Age = Slow, 10, time.Duration(i%4)*time.Second
	})
	if p.Mode != replica.Alone {
		t.Errorf("its commits still wait: %+v", p)
	}
}

func TestAnUnfinishedCopyEndsWithItsPrimary(t *testing.T) {
	for _, data := range []string{"", "whole"} {
		p := &replica.Pair{Mode: replica.Alone, Slot: "s", Primary: replica.Member{VolumeID: "a"}, Replica: replica.Member{VolumeID: "b", Data: data}}
		f := &Facts{Wanted: true, Primary: Side{Lost: true}, Replica: Side{Report: Report{State: Waiting, Data: data}}}
		next := cmp.Or(new(Loop).Step(time.Now(), p, f).Next, p)
		if next.IsRetired("b") != (data == "") {
			t.Errorf("a replica with the data %q: %+v", data, next)
		}
	}
}

func TestAReplicaThatItsNodeCannotAskIsNotShownInSync(t *testing.T) {
	for name, standby := range map[string]Report{"locked out": {State: Starting, Health: CannotLogIn}, "silent": {}} {
		if p := run(10, func(_ int, f *Facts) { f.Replica.Report = standby }); p.CanTakeOver() || !p.Waits() {
			t.Errorf("%s: commits must go on waiting for a replica that streams, which cannot take over: %+v", name, p)
		}
	}
}

func TestCommitsWaitForTheFormerPrimaryAfterASwitch(t *testing.T) {
	for name, c := range map[string]struct {
		former Side
		// alone is after how many seconds commits stop waiting.
		alone int
	}{
		"it restarts slowly":  {Side{Stopping: true}, 31},
		"it waits to follow":  {Side{Report: Report{State: Waiting, Data: "a", Position: 8}}, 31},
		"it cannot follow":    {Side{Report: Report{State: Waiting, Data: "a"}}, 0},
		"its node is lost":    {Side{Lost: true}, 0},
		"its node is drained": {Side{Draining: true}, 0},
	} {
		before := replica.Pair{Mode: replica.InSync, Primary: replica.Member{VolumeID: "a", Data: "a"}, Replica: replica.Member{VolumeID: "b"}}
		p := before.Promoted(replica.Takeover{})
		f := &Facts{Wanted: true, Replica: c.former}
		f.Primary.Report = Report{State: Primary, Ready: true, Slot: p.Slot, WaitsFor: p.Slot, Position: 10, Fork: 9}
		var loop Loop
		second := -1
		for now := time.Now(); p.Waits() && second < 60; now = now.Add(time.Second) {
			d := loop.Step(now, p, f)
			if d.Next == nil && c.former.State == Waiting && d.Replica.Action != Follow {
				t.Errorf("%s: the orders are %+v", name, d)
			}
			p = cmp.Or(d.Next, p)
			second++
		}
		if second < c.alone-1 || second > c.alone {
			t.Errorf("%s: commits wait for %d seconds, want %d", name, second, c.alone)
		}
	}
}
