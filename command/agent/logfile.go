package agent

import (
	"cmp"
	"fmt"
	"io"
	"log/syslog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/internal/logfile"
	"github.com/steppe-project/steppe/model"
)

// logOutput writes each entry to standard error, the log file and syslog. If one of them fails, the others still get
// the entry.
type logOutput struct {
	mu      sync.Mutex
	stderr  io.Writer
	file    *logfile.File  // nil without log_file
	syslog  *syslog.Writer // nil without enable_syslog
	failing bool           // the last write to the file failed, and that was reported
}

func openLog(cfg *config.Config, stderr io.Writer) (out *logOutput, err error) {
	out = &logOutput{stderr: stderr}
	if cfg.EnableSyslog {
		if out.syslog, err = dialSyslog("", "", cfg.SyslogFacility); err != nil {
			return nil, model.Errorf(model.CodeInvalid, "enable_syslog: %w", err)
		}
	}
	if cfg.LogFile != "" {
		if out.file, err = openLogFile(cfg, time.Now()); err != nil {
			out.close()
			return nil, model.Errorf(model.CodeInvalid, "log_file: %w", err)
		}
	}
	return out, nil
}

// Write writes one log entry to all outputs.
func (o *logOutput) Write(entry []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file != nil {
		err := o.file.Append(entry, time.Now())
		if err != nil && !o.failing {
			fmt.Fprintf(o.stderr, "log_file: %v\n", err)
		}
		o.failing = err != nil
	}
	if o.syslog != nil {
		_ = toSyslog(o.syslog, string(entry)) // after an error, the writer reconnects for the next entry
	}
	return o.stderr.Write(entry)
}

// reopen reopens the log file after another program has rotated it.
func (o *logOutput) reopen() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file == nil {
		return nil
	}
	return o.file.Open()
}

func (o *logOutput) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file != nil {
		_ = o.file.Close()
	}
	if o.syslog != nil {
		_ = o.syslog.Close()
	}
	o.file, o.syslog = nil, nil
}

// facilities lists the syslog facilities in numerical order.
const facilities = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp ntp audit " +
	"alert clock local0 local1 local2 local3 local4 local5 local6 local7"

// dialSyslog connects to a syslog daemon; an empty network means the machine's.
func dialSyslog(network, addr, facility string) (*syslog.Writer, error) {
	n := slices.Index(strings.Fields(facilities), strings.ToLower(cmp.Or(facility, "local0")))
	if n < 0 {
		return nil, fmt.Errorf("syslog_facility %q is not one of %s", facility, facilities)
	}
	w, err := syslog.Dial(network, addr, syslog.Priority(n<<3), "steppe")
	if err != nil {
		return nil, fmt.Errorf("no syslog daemon answers; start one, or remove the setting: %w", err)
	}
	return w, nil
}

// toSyslog writes an entry to syslog at the entry's own level. In both log formats, the level comes right after the
// time.
func toSyslog(w *syslog.Writer, entry string) error {
	_, level, _ := strings.Cut(entry, "level")
	switch level = strings.TrimLeft(level, `=":`); {
	case strings.HasPrefix(level, "ERROR"):
		return w.Err(entry)
	case strings.HasPrefix(level, "WARN"):
		return w.Warning(entry)
	case strings.HasPrefix(level, "INFO"):
		return w.Info(entry)
	}
	return w.Debug(entry)
}

// openLogFile opens the file of the setting log_file, which may also name a directory.
func openLogFile(cfg *config.Config, now time.Time) (*logfile.File, error) {
	f := &logfile.File{
		Path: cfg.LogFile, Mode: 0o640, DirMode: 0o755, Begun: now,
		MaxBytes: cfg.LogRotateBytes, MaxAge: config.Duration(cfg.LogRotateDuration), MaxFiles: cfg.LogRotateMaxFiles,
	}
	if cfg.LogRotateDuration == "" && (f.MaxBytes > 0 || f.MaxFiles > 0) {
		f.MaxAge = 24 * time.Hour // existing configurations rely on this default
	}
	if info, err := os.Stat(f.Path); strings.HasSuffix(f.Path, "/") || err == nil && info.IsDir() {
		f.Path = filepath.Join(f.Path, "steppe.log")
	}
	return f, f.Open()
}
