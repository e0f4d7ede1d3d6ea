// This file describes the machine that an agent runs on, as /v1/agent/host tells it.
//
// Invariant: environment variables are left out, since they hold secrets.
//
// Example:
//
//	facts, err := machineFacts()

package httpapi

import (
	"runtime"

	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/host"
	"github.com/shirou/gopsutil/v4/mem"
)

// machineFacts are the machine's system, sizes and disk.
func machineFacts() (map[string]any, error) {
	info, err := host.Info()
	if err != nil {
		return nil, err
	}
	memory, err := mem.VirtualMemory()
	if err != nil {
		return nil, err
	}
	disks := map[string]any{}
	if usage, err := disk.Usage("/"); err == nil {
		disks["/"] = map[string]any{"total": usage.Total, "used": usage.Used, "free": usage.Free}
	}
	return map[string]any{
		"OS": info.Platform + " " + info.PlatformVersion, "Hostname": info.Hostname, "Kernel": info.KernelVersion,
		"CPUs": runtime.NumCPU(), "Memory": memory.Total, "Uptime": info.Uptime, "Disk": disks,
	}, nil
}
