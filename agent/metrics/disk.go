package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/diskspace"
)

// diskFigures are the metrics of a server's disk.
func diskFigures(h *consensus.Host) []prometheus.Collector {
	gauge := func(name, help string, read func(diskspace.Status) int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(read(h.Space())) })
	}
	return []prometheus.Collector{
		gauge("steppe_disk_level", "Room in the server's data directory: 0 ample, 1 short (no new work), 2 scarce.",
			func(st diskspace.Status) int64 { return int64(st.Level) }),
		gauge("steppe_disk_hung", "1 while a write to the server's data directory hangs.", func(diskspace.Status) int64 {
			if h.Hung() != nil {
				return 1
			}
			return 0
		}),
		gauge("steppe_disk_free_bytes", "Bytes free for the server's data directory.", func(st diskspace.Status) int64 { return st.FreeBytes }),
		gauge("steppe_disk_reserve_bytes", "Bytes of the reserve that is given up when the disk is full.",
			func(st diskspace.Status) int64 { return st.HeldBytes }),
	}
}
