package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/syslog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/model"
)

// logOutput writes each entry to standard error, the log file and syslog. One that
// fails does not keep the entry from the others.
type logOutput struct {
	mu      sync.Mutex
	stderr  io.Writer
	file    *logFile       // nil without
	syslog  *syslog.Writer // nil without
	failing bool           // the file's fault has been reported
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

// Write takes one entry.
func (o *logOutput) Write(entry []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file != nil {
		err := o.file.write(entry, time.Now())
		if err != nil && !o.failing {
			fmt.Fprintf(o.stderr, "log_file: %v\n", err)
		}
		o.failing = err != nil
	}
	if o.syslog != nil {
		_ = toSyslog(o.syslog, string(entry)) // it connects again with the next entry
	}
	return o.stderr.Write(entry)
}

// reopen follows a rotation by another program.
func (o *logOutput) reopen() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file == nil {
		return nil
	}
	return o.file.open()
}

func (o *logOutput) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.file != nil {
		_ = o.file.f.Close()
	}
	if o.syslog != nil {
		_ = o.syslog.Close()
	}
	o.file, o.syslog = nil, nil
}

// facilities are those of syslog, by their numbers.
const facilities = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp ntp audit alert clock local0 local1 local2 local3 local4 local5 local6 local7"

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

// toSyslog keeps an entry's level, which follows its time in both formats.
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

// logFile is the file of log_file. A full or old one is renamed to name-<time>.ext.
type logFile struct {
	path     string
	maxBytes int64
	maxAge   time.Duration
	maxFiles int

	f     *os.File
	begun time.Time
}

func openLogFile(cfg *config.Config, now time.Time) (*logFile, error) {
	l := &logFile{path: cfg.LogFile, maxBytes: cfg.LogRotateBytes, maxAge: config.Duration(cfg.LogRotateDuration), maxFiles: cfg.LogRotateMaxFiles, begun: now}
	if cfg.LogRotateDuration == "" && (l.maxBytes > 0 || l.maxFiles > 0) {
		l.maxAge = 24 * time.Hour // what existing configurations count on
	}
	if info, err := os.Stat(l.path); strings.HasSuffix(l.path, "/") || err == nil && info.IsDir() {
		l.path = filepath.Join(l.path, "steppe.log")
	}
	if err := l.open(); err != nil {
		return nil, err
	}
	return l, nil
}

// open opens the path anew. After a failure the file that was open stays.
func (l *logFile) open() error {
	if err := os.MkdirAll(filepath.Dir(l.path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	if l.f != nil {
		_ = l.f.Close()
	}
	l.f = f
	return nil
}

func (l *logFile) write(entry []byte, now time.Time) error {
	var rotated error
	if l.due(len(entry), now) {
		rotated = l.rotate(now)
	}
	_, err := l.f.Write(entry)
	return errors.Join(rotated, err)
}

// due asks the file system each time: others may truncate the file. Links and devices,
// such as /dev/stdout, are never renamed.
func (l *logFile) due(more int, now time.Time) bool {
	if l.maxBytes == 0 && l.maxAge == 0 {
		return false
	}
	info, err := os.Lstat(l.path)
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	return info.Mode().IsRegular() && info.Size() > 0 &&
		(l.maxBytes > 0 && info.Size()+int64(more) > l.maxBytes || l.maxAge > 0 && now.Sub(l.begun) >= l.maxAge)
}

func (l *logFile) rotate(now time.Time) error {
	dir, ext := filepath.Dir(l.path), filepath.Ext(l.path)
	stem := strings.TrimSuffix(l.path, ext)
	if err := os.Rename(l.path, fmt.Sprintf("%s-%019d%s", stem, now.UnixNano(), ext)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	l.begun = now
	if err := l.open(); err != nil || l.maxFiles == 0 {
		return err
	}
	own := regexp.MustCompile("^" + regexp.QuoteMeta(strings.TrimSuffix(filepath.Base(l.path), ext)) + `-\d{19}` + regexp.QuoteMeta(ext) + "$")
	old, err := os.ReadDir(dir)
	old = slices.DeleteFunc(old, func(e os.DirEntry) bool { return !own.MatchString(e.Name()) })
	for _, e := range old[:max(0, len(old)-l.maxFiles)] {
		err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
	}
	return err
}
