package usage

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// interfacesFile lists the interfaces of the calling thread's network namespace, below /proc.
const interfacesFile = "thread-self/net/dev"

// machine holds the counters of the whole machine.
type machine struct {
	busy, total, read, written counter
	network                    traffic
}

// sample measures the machine.
func (m *machine) sample(proc string, node *model.Node, now time.Time) usage.Values {
	const kB = 1024
	sample := usage.NewSample()
	busy, total := cpuTicks(readText(proc, "stat"))
	sample[usage.CPU] = m.busy.rate(busy, now) / m.total.rate(total, now) * float32(node.NodeResources.Cpu.CpuShares)
	memory := readText(proc, "meminfo")
	if available := valueOf(memory, "MemAvailable:"); available >= 0 {
		sample[usage.Memory] = float32(valueOf(memory, "MemTotal:")-available) * kB
	}
	// vmstat counts each block once, whereas the per-disk counters count it again for partitions, RAID and LVM.
	paging := readText(proc, "vmstat")
	sample[usage.DiskRead] = m.read.rate(valueOf(paging, "pgpgin "), now) * kB
	sample[usage.DiskWrite] = m.written.rate(valueOf(paging, "pgpgout "), now) * kB
	// Skip bridges and the tasks' own interfaces, which would count each packet twice.
	rates := m.network.rates(readText(proc, interfacesFile), now, func(name string) bool {
		return slices.ContainsFunc(node.NodeResources.NodeNetworks, func(n *model.NodeNetworkResource) bool { return n.Device == name })
	})
	sample[usage.NetworkIn] = rates.in
	sample[usage.NetworkOut] = rates.out
	return sample.Checked()
}

// readText returns a file's content, or "" if it cannot be read. Its values then show as gaps in the history.
func readText(dir, name string) string {
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	return string(data)
}

// number parses text as a number. It returns -1 if that fails.
func number(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// valueOf returns the first number of the line that begins with prefix, or -1.
func valueOf(text, prefix string) int64 {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			first, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			return number(first)
		}
	}
	return -1
}

// cpuTicks reads the line "cpu user nice system idle iowait irq softirq steal" of /proc/stat.
func cpuTicks(stat string) (busy, total int64) {
	const idle, iowait, columns = 3, 4, 8
	line, _, _ := strings.Cut(stat, "\n")
	fields := strings.Fields(line)
	if len(fields) <= columns {
		return -1, -1
	}
	for i, field := range fields[1 : 1+columns] {
		total += number(field)
		if i != idle && i != iowait {
			busy += number(field)
		}
	}
	return busy, total
}

// traffic holds the counters of one network namespace.
type traffic struct{ in, out counter }

// trafficRates holds network rates in bytes per second.
type trafficRates struct{ in, out float32 }

// rates returns the total traffic rates of the selected interfaces, from the content of interfacesFile.
func (t *traffic) rates(text string, now time.Time, counts func(name string) bool) trafficRates {
	const receivedColumn, sentColumn = 0, 8
	var in, out int64 = -1, -1
	for line := range strings.Lines(text) {
		name, rest, ok := strings.Cut(line, ":")
		if !ok || !counts(strings.TrimSpace(name)) {
			continue
		}
		if fields := strings.Fields(rest); len(fields) > sentColumn {
			in = max(in, 0) + number(fields[receivedColumn])
			out = max(out, 0) + number(fields[sentColumn])
		}
	}
	return trafficRates{t.in.rate(in, now), t.out.rate(out, now)}
}

// sampleNetworks measures the traffic of the tasks' network namespaces, by path. It keeps no file in a namespace open, because
// that would keep the namespace and its address alive after the allocation has ended.
func (s *Sampler) sampleNetworks(tasks []Task, now time.Time) map[string]trafficRates {
	before := s.networks
	s.networks = map[string]*traffic{}
	for _, t := range tasks {
		if t.Network == "" {
			continue
		}
		s.networks[t.Network] = before[t.Network]
		if before[t.Network] == nil {
			s.networks[t.Network] = &traffic{}
		}
	}
	if len(s.networks) == 0 {
		return nil
	}
	out := make(map[string]trafficRates, len(s.networks))
	_ = netns.OnThread(func() error { // on an error, the history gets a gap
		for path, t := range s.networks {
			if netns.Enter(path) == nil {
				out[path] = t.rates(readText(s.proc, interfacesFile), now, func(name string) bool { return name != "lo" })
			}
		}
		return nil
	})
	return out
}
