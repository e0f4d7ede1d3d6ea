package usage

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var midnight = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func sampleOf(cpu, memory float32) Values {
	return Values{CPU: cpu, Memory: memory}.Checked()
}

// TestRingIsAMap compares a ring with a map, under runs of equal values, gaps, repeated slots and jumps of the clock.
func TestRingIsAMap(t *testing.T) {
	for seed := range uint64(300) {
		dice := rand.New(rand.NewPCG(seed, 0))
		limit := 1 + dice.Int64N(20)
		r := ring{limit: int32(limit)}
		want := map[int64]float32{}
		slot := int64(1000)
		var oldest, newest int64
		var v float32
		for range 200 {
			slot += []int64{1, 1, 1, 1, 1, 1, 0, 2, 5, -1, -3, dice.Int64N(50) - 20}[dice.IntN(12)]
			if dice.Uint64N(1+seed%40) == 0 {
				v = []float32{Gap(), 0, 1, dice.Float32()}[dice.IntN(4)]
			}
			r.put(slot, v)
			if slot < oldest || slot-newest >= limit {
				clear(want)
				oldest, newest = slot, slot
			}
			want[slot] = v
			newest = max(newest, slot)
			oldest = max(oldest, newest-limit+1)
			maps.DeleteFunc(want, func(s int64, v float32) bool { return s < oldest || IsGap(v) })
			for s := oldest - 3; s <= newest+3; s++ {
				w, measured := want[s]
				if got := r.at(s); IsGap(got) == measured || measured && got != w {
					t.Fatalf("seed %d: slot %d has %v, want %v (measured: %v)", seed, s, got, w, measured)
				}
			}
			if int64(cap(r.values)) > min(limit, 2*(newest-oldest+1)) {
				t.Fatalf("seed %d: room for %d values, with %d of %d slots", seed, cap(r.values), newest-oldest+1, limit)
			}
		}
	}
}

func TestWindows(t *testing.T) {
	h := NewHistory()
	for i := range 18 {
		if i/6 != 1 { // the second minute is a gap
			h.Add(midnight.Add(time.Duration(i)*Step+time.Second), sampleOf(float32(i), 7))
		}
	}
	now := midnight.Add(3*time.Minute + time.Second)
	for w, want := range map[Window]string{
		{Since: 80 * time.Second}:           "00:01:40 10s [NaN NaN 12 13 14 15 16 17]",
		{Since: 3 * time.Minute, Points: 3}: "00:00:00 1m0s [2.5 NaN 14.5]",
		{Since: 2 * time.Hour, Points: 2}:   "22:03:00 1h0m0s [NaN 8.5]",
	} {
		s := h.Read(now, w)
		if got := fmt.Sprint(s.Start.Format(time.TimeOnly), " ", s.Step, " ", s.Values["CPU"]); got != want || len(s.Values) != 2 {
			t.Errorf("%+v: %s of %d metrics, want %s of 2", w, got, len(s.Values), want)
		}
	}
	if h.steps[Throttled].values != nil {
		t.Error("a metric that was never measured takes memory")
	}
}

func TestADayIsKeptAndCopied(t *testing.T) {
	h := NewHistory()
	now := midnight
	for ; now.Before(midnight.Add(30 * time.Hour)); now = now.Add(Step) {
		h.Add(now, sampleOf(float32(now.Sub(midnight)/time.Minute), 1))
	}
	copied := NewHistory()
	copied.Load(h.Contents())
	for _, h := range []*History{h, copied} {
		day := h.Read(now, Window{Since: Kept}).Values["CPU"]
		hour := h.Read(now, Window{}).Values["CPU"]
		if got := fmt.Sprint(len(day), day[0], day[1439], len(hour), hour[0], hour[359]); got != "1440 360 1799 360 1740 1799" {
			t.Errorf("lengths, first and last values: %s", got)
		}
	}
}

func TestGapsSurviveEncoding(t *testing.T) {
	in := Values{1.5, Gap(), 0}
	text, err := json.Marshal(in)
	if err != nil || string(text) != "[1.5,null,0]" {
		t.Fatalf("%s, %v", text, err)
	}
	var fromJSON, fromMsg Values
	packed, _ := in.MarshalMsg(nil)
	_, _ = fromMsg.UnmarshalMsg(packed)
	_ = json.Unmarshal(text, &fromJSON)
	if got := fmt.Sprint(fromJSON, fromMsg); got != "[1.5 NaN 0] [1.5 NaN 0]" {
		t.Error(got)
	}
}

func TestUntilNextHitsEveryStepOnce(t *testing.T) {
	for late, want := range map[time.Duration]time.Duration{0: 3 * time.Second, 3 * time.Second: Step,
		2990 * time.Millisecond: 10010 * time.Millisecond, 9 * time.Second: 4 * time.Second} {
		if got := UntilNext(midnight.Add(late), 3*time.Second); got != want {
			t.Errorf("%v into a step, it waits %v, want %v", late, got, want)
		}
	}
}

func TestAdvice(t *testing.T) {
	for _, c := range []struct {
		name          string
		cpu, memoryMB float32
		ran, ago      time.Duration
		want          string
	}{
		{"it fits", 600, 700, 20 * time.Hour, 0, ""},
		{"idle, but not for long", 10, 100, 5 * time.Hour, 0, ""},
		{"idle", 10, 100, 7 * time.Hour, 0, "Task t of group g asks for 1000 MHz and 1024 MB, and has used up to 10 MHz and 100 MB in 7h. " +
			"In its resources, write cpu = 50 and memory = 160."},
		{"idle, but days ago", 10, 100, 7 * time.Hour, 48 * time.Hour, ""},
		{"busy, but not for long", 2000, 700, 50 * time.Minute, 0, ""},
		{"busy", 2000, 700, time.Hour, 0, "Task t of group g asks for 1000 MHz, and has used up to 2000 MHz in 1h. In its resources, write cpu = 3000."},
		{"not measured", Gap(), 100, 7 * time.Hour, 0, ""},
	} {
		d := &Demand{CPU: 1000, MemoryMB: 1024}
		for at := time.Duration(0); at < c.ran; at += Step {
			d.Add(midnight.Add(at), sampleOf(c.cpu, c.memoryMB*(1<<20)))
		}
		got := ""
		if a := d.Advice("t", midnight.Add(c.ran+c.ago)); a != nil {
			got = a.Sentence("g")
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestOnePeakOfMemoryPreventsLowering(t *testing.T) {
	d := &Demand{MemoryMB: 1024}
	for at := time.Duration(0); at < 10*time.Hour; at += Step {
		d.Add(midnight.Add(at), sampleOf(0, 50<<20))
	}
	d.Add(midnight.Add(10*time.Hour), sampleOf(0, 900<<20))
	if a := d.Advice("t", midnight.Add(10*time.Hour)); a != nil {
		t.Error(a.Sentence("g"))
	}
}

func TestPercentileIsAtMostHalfTooHigh(t *testing.T) {
	for took := 2 * time.Millisecond; took <= time.Minute; took += took / 20 {
		r := RouteRates{Durations: make([]float64, len(LatencyBounds)+1), Seconds: took.Seconds()}
		bucket, _ := slices.BinarySearch(LatencyBounds[:], took+1)
		r.Durations[bucket] = 1
		if ratio := float64(r.Sample()[Latency95]) / 1000 / took.Seconds(); ratio < 0.95 || ratio > 1.5 {
			t.Errorf("requests of %v give %.2f times that", took, ratio)
		}
	}
}
