package httpapi

import (
	"io"
	"net/http"
	"net/http/pprof"
	"os"
	"runtime"

	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/host"
	"github.com/shirou/gopsutil/v4/mem"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

// host describes the machine.
func (s *Server) host(*request) (any, error) {
	facts, err := machineFacts()
	if err != nil {
		return nil, err
	}
	return map[string]any{"AgentID": s.cfg.Agent.Self()["member"], "HostData": facts}, nil
}

// debugRoutes serves Go's profiles when the configuration allows it.
func (s *Server) debugRoutes(mux *http.ServeMux) {
	if !s.cfg.Debug {
		return
	}
	for name, h := range map[string]http.HandlerFunc{"": pprof.Index, "cmdline": programName,
		"profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace} {
		r := here(streamed(every("/debug/pprof/"+name, "", func(q *request) (any, error) {
			h(q.w, q.r)
			return nil, errDone
		})))[0].needs(rpc.Can(acl.Agent, acl.Write))
		mux.HandleFunc(r.Path, s.serve(&r))
	}
}

// machineFacts describes the agent's machine. It leaves out environment variables, because they
// hold secrets.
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

// programName answers with the program's name only. It leaves out the arguments, which may contain the cluster's key.
func programName(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, os.Args[0]) }
