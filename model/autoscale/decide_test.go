package autoscale_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
)

const tick = 5 * time.Second

// group takes every decision at once.
type group struct {
	policy  *model.ScalingPolicy
	history *autoscale.History
	count   int
	now     time.Time
	reason  string
}

func newGroup(count int, up, down *model.ScalingPace) *group {
	policy := &model.ScalingPolicy{Enabled: true, Min: 1, Max: 1000, Up: up, Down: down}
	return &group{policy: policy, history: autoscale.NewHistory(nil), count: count, now: time.Date(2030, 1, 7, 0, 0, 0, 0, time.UTC)}
}

func (g *group) decide(readings ...autoscale.Reading) *autoscale.Decision {
	in := autoscale.Input{Policy: g.policy, Count: g.count, Ready: g.count, Readings: readings, Now: g.now}
	d := g.history.Decide(in)
	g.reason = strings.Join(d.Reasons, "; ")
	if d.Count != g.count { // the leader looks again as soon as the job changes
		g.count = d.Count
		in.Count = d.Count
		g.history.Decide(in)
	}
	g.now = g.now.Add(tick)
	return d
}

// follow runs under a load that needs so many instances, and returns the counts that the group changed to.
func (g *group) follow(needed float64, span time.Duration) []int {
	var counts []int
	for range span / tick {
		before := g.count
		g.decide(queue(needed))
		if g.count != before {
			counts = append(counts, g.count)
		}
	}
	return counts
}

func queue(needed float64) autoscale.Reading {
	return autoscale.Reading{Metric: &model.ScalingMetric{Name: "queue", Query: "q", Average: 10}, Total: 10 * needed}
}

// cpu is a reading in which so many instances use a percentage of their request, and others are set aside.
func cpu(target, measured int, percent float64, aside ...autoscale.State) autoscale.Reading {
	r := autoscale.Reading{Metric: &model.ScalingMetric{Name: model.MetricCPU, Percent: target}}
	r.Samples = slices.Repeat([]autoscale.Sample{{Value: 5 * percent, Requested: 500}}, measured)
	for _, state := range aside {
		r.Samples = append(r.Samples, autoscale.Sample{State: state})
	}
	return r
}

func average(target, value float64, count int) autoscale.Reading {
	return autoscale.Reading{
		Metric:  &model.ScalingMetric{Name: "load", Port: "http", Average: target},
		Samples: slices.Repeat([]autoscale.Sample{{Value: value}}, count),
	}
}

func latency(target, value float64) autoscale.Reading {
	return autoscale.Reading{Metric: &model.ScalingMetric{Name: "latency", Query: "q", Value: target}, Total: value}
}

func failing() autoscale.Reading {
	r := queue(0)
	r.Problem = "no series"
	return r
}

// The cases that begin with "Kubernetes" are the examples and rules of its page on horizontal pod autoscaling, of
// the walkthrough, and of the announcement of configurable tolerance.
func TestAlgorithm(t *testing.T) {
	const unready, starting, missing = autoscale.Unready, autoscale.Starting, autoscale.Missing
	type readings = []autoscale.Reading
	partial := queue(1)
	partial.Partial = true
	for name, c := range map[string]struct {
		count         int
		readings      readings
		wanted, after int
	}{
		"Kubernetes: 200m of 100m doubles":             {4, readings{average(0.1, 0.2, 4)}, 8, 8},
		"Kubernetes: 50m of 100m halves":               {4, readings{average(0.1, 0.05, 4)}, 2, 2},
		"Kubernetes: 305 % of 50 % calls for 7":        {1, readings{cpu(50, 1, 305)}, 7, 5},
		"Kubernetes: 50 at 90 % of 75 % become 60":     {50, readings{cpu(75, 50, 90)}, 60, 60},
		"Kubernetes: 10 % more is tolerated":           {50, readings{cpu(50, 50, 55)}, 50, 50},
		"Kubernetes: 10 % less is tolerated":           {50, readings{cpu(50, 50, 45)}, 50, 50},
		"Kubernetes: the highest metric wins":          {4, readings{cpu(50, 4, 10), queue(6), average(1, 1.25, 4)}, 6, 6},
		"Kubernetes: a failed metric stops a fall":     {4, readings{cpu(50, 4, 10), failing()}, 1, 4},
		"Kubernetes: a failed metric allows a rise":    {4, readings{cpu(50, 4, 75), failing()}, 6, 6},
		"Kubernetes: missing ones are at 0 in a rise":  {3, readings{cpu(50, 2, 100, missing)}, 4, 4},
		"Kubernetes: unready ones are at 0 in a rise":  {3, readings{cpu(50, 2, 100, unready)}, 4, 4},
		"Kubernetes: a reversed ratio changes nothing": {4, readings{cpu(50, 2, 60, missing, unready)}, 4, 4},
		"Kubernetes: nor does one in the tolerance":    {4, readings{cpu(50, 3, 72, starting)}, 4, 4},
		"Kubernetes: a value scales by its ratio":      {4, readings{latency(2, 3)}, 6, 6},
		"missing ones are at the target, and hold":     {6, readings{cpu(50, 4, 10, missing, missing)}, 3, 6},
		"starting ones hold":                           {5, readings{cpu(50, 4, 10, starting)}, 2, 5},
		"ones that found no room do not hold":          {5, readings{cpu(50, 4, 25, unready)}, 2, 2},
		"no samples at all":                            {2, readings{cpu(50, 0, 0, missing, missing)}, 2, 2},
		"some nodes' requests are unknown":             {4, readings{partial}, 1, 4},
		"rounding adds no instance":                    {10, readings{average(0.1, 0.03, 10)}, 3, 3},
		"a huge value":                                 {4, readings{latency(1e-9, 1e100)}, model.MaxCount, 8},
	} {
		g := newGroup(c.count, nil, &model.ScalingPace{Tolerance: model.DefaultTolerance})
		if d := g.decide(c.readings...); d.Wanted != c.wanted || d.Count != c.after {
			t.Errorf("%s: wanted %d and got %d, not %d and %d: %s", name, d.Wanted, d.Count, c.wanted, c.after, g.reason)
		}
	}
}

func TestBehaviorsOfKubernetes(t *testing.T) {
	tenth := &model.ScalingLimit{Percent: 10, Per: time.Minute}
	down := func(selection string, instances int) *model.ScalingPace {
		return &model.ScalingPace{Select: selection, Limits: []*model.ScalingLimit{tenth, {Instances: instances, Per: time.Minute}}}
	}
	for name, c := range map[string]struct {
		group  *group
		needed float64
		span   time.Duration
		counts []int
	}{
		"4 or 10 % a minute":         {newGroup(80, nil, down("", 4)), 10, time.Hour, []int{72, 64, 57, 51, 45, 40, 36, 32, 28, 24, 20, 16, 12, 10}},
		"one step a minute":          {newGroup(80, nil, down("", 4)), 10, 2 * time.Minute, []int{72, 64}},
		"the less of 5 and 10 %":     {newGroup(55, nil, down(model.SelectMin, 5)), 10, 4 * time.Minute, []int{50, 45, 40, 36}},
		"disabled":                   {newGroup(80, nil, down(model.SelectDisabled, 4)), 10, time.Hour, nil},
		"4 or 100 % in 15 seconds":   {newGroup(1, nil, nil), 50, 45 * time.Second, []int{5, 10, 20}},
		"no fall for five minutes":   {newGroup(80, nil, nil), 10, 5 * time.Minute, nil},
		"then all the way":           {newGroup(80, nil, nil), 10, 5*time.Minute + tick, []int{10}},
		"a window of a minute":       {newGroup(80, nil, &model.ScalingPace{Window: time.Minute}), 10, time.Minute + tick, []int{10}},
		"no tolerance on the way up": {newGroup(50, &model.ScalingPace{}, nil), 50.5, tick, []int{51}},
		"5 % on the way down":        {newGroup(50, nil, &model.ScalingPace{Tolerance: 0.05}), 47, tick, []int{47}},
	} {
		if got := c.group.follow(c.needed, c.span); !slices.Equal(got, c.counts) {
			t.Errorf("%s: %v, want %v: %s", name, got, c.counts, c.group.reason)
		}
	}
}

func TestWindows(t *testing.T) {
	g := newGroup(8, &model.ScalingPace{Window: time.Minute}, nil)
	g.follow(8, time.Minute)
	if got := slices.Concat(g.follow(20, 50*time.Second), g.follow(6, 2*time.Minute), g.follow(2, time.Minute)); got != nil {
		t.Fatalf("a short peak or dip changed the count: %v", got)
	}
	if want := "the down window of 5m holds the count at 8 for another 2m"; !strings.Contains(g.reason, want) {
		t.Errorf("%q lacks %q", g.reason, want)
	}
	if got := g.follow(2, 5*time.Minute); !slices.Equal(got, []int{6, 2}) {
		t.Errorf("the count did not follow the highest of the window: %v", got)
	}
	g.count = 9 // by an operator
	if got := g.follow(2, 5*time.Minute); got != nil {
		t.Errorf("an operator's count was taken back: %v", got)
	}
	g.now = g.now.Add(time.Hour)
	if got := g.follow(2, time.Minute); got != nil {
		t.Errorf("a jump of the clock ended the window: %v", got)
	}
}

func TestLimitsOutliveALeader(t *testing.T) {
	g := newGroup(3, &model.ScalingPace{Limits: []*model.ScalingLimit{{Instances: 1, Per: time.Minute}}}, nil)
	g.history = autoscale.NewHistory([]*model.ScalingEvent{{Count: new(int64(3)), PreviousCount: 2, Time: uint64(g.now.UnixNano())}})
	if early, later := g.follow(9, time.Minute), g.follow(9, tick); early != nil || !slices.Equal(later, []int{4}) {
		t.Errorf("%v, then %v", early, later)
	}
}

func TestToZeroAndBack(t *testing.T) {
	g := newGroup(1, &model.ScalingPace{Limits: []*model.ScalingLimit{{Percent: 100, Per: time.Minute}}}, &model.ScalingPace{})
	g.policy.Min = 0
	g.decide(queue(0), cpu(70, 1, 2))
	if g.count != 0 {
		t.Fatalf("%d stay: %s", g.count, g.reason)
	}
	g.now = g.now.Add(time.Minute)
	g.decide(queue(3), cpu(70, 0, 0))
	if g.count != 1 {
		t.Errorf("%d start: %s", g.count, g.reason)
	}
}

func randomPace(dice *rand.Rand) *model.ScalingPace {
	pace := &model.ScalingPace{Window: time.Duration(dice.IntN(20)) * tick, Tolerance: dice.Float64() / 5, Select: model.SelectMin}
	pace.Limits = []*model.ScalingLimit{{Instances: 1 + dice.IntN(5), Per: time.Duration(1+dice.IntN(12)) * tick},
		{Percent: 1 + dice.IntN(100), Per: time.Minute}}
	return pace
}

func TestDecisionProperties(t *testing.T) {
	rises, falls := 0, 0
	for seed := range uint64(100) {
		dice := rand.New(rand.NewPCG(seed, 0))
		g := newGroup(10, randomPace(dice), randomPace(dice))
		g.policy.Min, g.policy.Max = 1+dice.Int64N(10), 10+dice.Int64N(30)
		counts := []int{g.count}
		load, watched := 0.0, g.now
		for range 200 {
			if dice.IntN(15) == 0 {
				load = 40 * dice.Float64()
			}
			if dice.IntN(60) == 0 { // a new leader
				g.history, watched, counts = autoscale.NewHistory(nil), g.now, []int{g.count}
			}
			before, now := g.count, g.now
			r := cpu(50, before, 50*load/float64(before))
			gap := dice.IntN(20) == 0
			if gap {
				r.Samples[0] = autoscale.Sample{State: autoscale.Missing}
			}
			d := g.decide(r)
			pace := g.policy.Up
			if d.Count < before {
				pace = g.policy.Down
				falls++
			} else if d.Count > before {
				rises++
			}
			limit := pace.Limits[0]
			moved := d.Count - counts[max(0, len(counts)-int(limit.Per/tick))]
			switch {
			case int64(d.Count) < g.policy.Min || int64(d.Count) > g.policy.Max,
				d.Count > max(before, d.Wanted) || d.Count < min(before, d.Wanted),
				d.Count < before && (gap || now.Sub(watched) < pace.Window || -moved > limit.Instances),
				d.Count > before && moved > limit.Instances:
				t.Fatalf("seed %d: %d after %v: %s", seed, d.Count, counts, g.reason)
			}
			counts = append(counts, d.Count)
		}
		g.follow(load, time.Hour)
		if g.follow(load, 10*time.Minute) != nil {
			t.Fatalf("seed %d: the count does not settle under a steady load: %s", seed, g.reason)
		}
	}
	if rises < 300 || falls < 300 {
		t.Errorf("only %d rises and %d falls were tried", rises, falls)
	}
}

func TestSchedules(t *testing.T) {
	office := &model.ScalingSchedule{Days: []string{"mon-fri"}, From: "08:00", To: "18:00", TimeZone: "Europe/Berlin", Min: 5}
	night := &model.ScalingSchedule{Days: []string{"sat"}, From: "22:00", To: "02:30", TimeZone: "Europe/Berlin", Min: 3}
	sunday := &model.ScalingSchedule{Days: []string{"Sunday"}, From: "12:00", To: "24:00", Min: 2}
	g := newGroup(1, &model.ScalingPace{Select: model.SelectDisabled}, nil)
	g.policy.Schedules = []*model.ScalingSchedule{sunday, office, night}
	for at, want := range map[string]int{
		"2030-01-07T06:59:59Z": 1, "2030-01-07T07:00:00Z": 5, "2030-01-07T16:59:59Z": 5, "2030-01-07T17:00:00Z": 1, // a Monday in winter
		"2030-07-01T06:00:00Z": 5, "2030-07-01T16:00:00Z": 1, // and in summer
		"2030-01-12T00:00:00Z": 1, "2030-01-12T12:00:00Z": 1, "2030-01-12T21:00:00Z": 3, "2030-01-13T01:29:00Z": 3, "2030-01-13T01:30:00Z": 1,
		"2030-01-13T23:59:59Z": 2, "2030-01-14T00:00:00Z": 1,
		"2030-03-31T00:59:00Z": 3, "2030-03-31T01:00:00Z": 1, // the clocks skip the schedule's end
	} {
		now, err := time.Parse(time.RFC3339, at)
		if err != nil {
			t.Fatal(err)
		}
		if got := autoscale.Minimum(g.policy, now); got != want {
			t.Errorf("%s: %d, want %d", at, got, want)
		}
	}
	g.now = time.Date(2030, 1, 7, 16, 59, 0, 0, time.UTC)
	g.decide(failing())
	if g.count != 5 || !strings.Contains(g.reason, "the schedule from 08:00 to 18:00") {
		t.Errorf("%d: %s", g.count, g.reason)
	}
	for range 6 * time.Minute / tick {
		g.decide()
	}
	if g.count != 1 {
		t.Errorf("%d after the schedule: %s", g.count, g.reason)
	}
}
