package usage

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// Advice to raise a request needs an hour of samples. Advice to lower it needs longer, because any one hour may be unusually quiet.
	beforeRaising  = time.Hour
	beforeLowering = 6 * time.Hour
	// A request counts as far too high at a multiple of the peak usage, and as far too low at a fraction of the mean usage.
	farTooHigh = 4
	farTooLow  = 2.0 / 3
	// headroom is the ratio of the recommended request to the peak usage.
	headroom = 1.5
	// A recommendation is rounded up to a multiple of the unit, and is only given if it differs from the request by at least
	// the worthwhile amount.
	unitMHz, worthwhileMHz = 50, 200
	unitMB, worthwhileMB   = 32, 128

	hoursKept = int(Kept / time.Hour)
)

// Demand records the hourly usage of a task's busiest instance over the last day, since the task's resource request last changed.
type Demand struct {
	// CPU (MHz) and MemoryMB are the resources that the task requests. No advice is given for a resource that is 0.
	CPU, MemoryMB int
	Hours         []Hour
}

// Hour holds the usage during one hour of a Demand.
type Hour struct {
	// Number counts the hours since 1970.
	Number, Samples int32
	// CPU is the sum of the samples in MHz, and MemoryMB the highest sample.
	CPU, MemoryMB float64
}

// Add records a sample, unless it lacks CPU or memory.
func (d *Demand) Add(at time.Time, sample Values) {
	if IsGap(sample[CPU]) || IsGap(sample[Memory]) {
		return
	}
	number := int32(slotOf(at, time.Hour))
	if len(d.Hours) == 0 || d.Hours[len(d.Hours)-1].Number != number {
		kept := slices.DeleteFunc(d.Hours, func(h Hour) bool { return h.Number >= number || !h.recent(at) })
		d.Hours = slices.Concat(kept, []Hour{{Number: number}}) // append would leave a third of the capacity unused
	}
	d.Hours[len(d.Hours)-1].Add(HourOf(sample))
}

// HourOf returns an Hour that has one sample, or none if that lacks CPU or memory.
func HourOf(sample Values) Hour {
	if IsGap(sample[CPU]) || IsGap(sample[Memory]) {
		return Hour{}
	}
	return Hour{Samples: 1, CPU: float64(sample[CPU]), MemoryMB: float64(sample[Memory]) / (1 << 20)}
}

// Add adds the samples of another part of the same hour.
func (h *Hour) Add(part Hour) {
	h.Samples += part.Samples
	h.CPU += part.CPU
	h.MemoryMB = max(h.MemoryMB, part.MemoryMB)
}

// Merge adds samples that were taken at a time. Unlike Add, it keeps hours of any age.
func (d *Demand) Merge(at time.Time, part Hour) {
	number := int32(slotOf(at, time.Hour))
	if len(d.Hours) == 0 || d.Hours[len(d.Hours)-1].Number != number {
		d.Hours = append(d.Hours, Hour{Number: number})
	}
	d.Hours[len(d.Hours)-1].Add(part)
}

func (h Hour) recent(now time.Time) bool {
	return int64(h.Number) > slotOf(now, time.Hour)-int64(hoursKept)
}

// Advice says that a task asks for far more or less than it uses.
type Advice struct {
	Task string
	// Observed is for how long the task was measured.
	Observed time.Duration
	// CPU is in MHz and Memory in MB. One of them may be nil.
	CPU    *Change `json:",omitempty"`
	Memory *Change `json:",omitempty"`
}

// Change is the advice on one resource. Used is the peak of memory, or the CPU of the busiest hour.
type Change struct {
	Requested, Used, Advised int
}

// Advice suggests better CPU and memory requests for the task. It returns nil if the requests match its usage, or if there is too little data.
func (d *Demand) Advice(task string, now time.Time) *Advice {
	return d.advice(task, seq.Select(d.Hours, func(h Hour) bool { return h.recent(now) }))
}

// AdviceOfAll is like Advice, but rests on all hours instead of the last day.
func (d *Demand) AdviceOfAll(task string) *Advice { return d.advice(task, d.Hours) }

func (d *Demand) advice(task string, hours []Hour) *Advice {
	var samples float64
	var cpu, memory use
	for _, h := range hours {
		n := float64(h.Samples)
		samples += n
		cpu.sum += h.CPU
		cpu.peak = max(cpu.peak, h.CPU/max(n, float64(10*stepsAMinute))) // keeps a few high samples from counting as a whole busy hour
		memory.sum += h.MemoryMB * n
		memory.peak = max(memory.peak, h.MemoryMB)
	}
	a := &Advice{Task: task, Observed: time.Duration(samples) * Step}
	a.CPU = cpu.change(d.CPU, a.Observed, unitMHz, worthwhileMHz)
	a.Memory = memory.change(d.MemoryMB, a.Observed, unitMB, worthwhileMB)
	if a.CPU == nil && a.Memory == nil {
		return nil
	}
	return a
}

// use sums up the samples of one resource.
type use struct{ sum, peak float64 }

func (u use) change(requested int, observed time.Duration, unit, worthwhile int) *Change {
	if requested <= 0 || observed < beforeRaising {
		return nil
	}
	advised := unit * max(1, int(math.Ceil(u.peak*headroom/float64(unit))))
	mean := u.sum / float64(observed/Step)
	low := float64(requested) <= mean*farTooLow && advised-requested >= worthwhile
	high := float64(requested) >= u.peak*farTooHigh && requested-advised >= worthwhile && observed >= beforeLowering
	if !low && !high {
		return nil
	}
	return &Change{Requested: requested, Used: int(math.Ceil(u.peak)), Advised: advised}
}

// Sentence formats the advice for a task of the named group.
func (a *Advice) Sentence(group string) string {
	var asks, used, write string
	and := ""
	if c := a.CPU; c != nil {
		asks = fmt.Sprintf("%d MHz", c.Requested)
		used = fmt.Sprintf("%d MHz", c.Used)
		write = fmt.Sprintf("cpu = %d", c.Advised)
		and = " and "
	}
	if c := a.Memory; c != nil {
		asks += fmt.Sprintf("%s%d MB", and, c.Requested)
		used += fmt.Sprintf("%s%d MB", and, c.Used)
		write += fmt.Sprintf("%smemory = %d", and, c.Advised)
	}
	return fmt.Sprintf("Task %s of group %s asks for %s, and has used up to %s in %s. In its resources, write %s.",
		a.Task, group, asks, used, Span(a.Observed), write)
}

// Span formats for how long something was measured, rounded down.
func Span(d time.Duration) string {
	switch {
	case d >= 2*Kept:
		return fmt.Sprintf("%dd", d/Kept)
	case d >= time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d >= time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}
