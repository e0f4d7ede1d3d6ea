package agent

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// startInBackground runs this command again in a session of its own, and waits until that agent serves.
func startInBackground(ctx context.Context, o *base.IO, cfg *config.Config) error {
	if cfg.Dev {
		return model.Errorf(model.CodeInvalid, "-background cannot be combined with -dev")
	}
	if cfg.DataDir == "" {
		return model.Errorf(model.CodeInvalid, "-background needs a data_dir for the log, and the configuration has none. "+
			"If the steppe.hcl of init or join is lost, steppe join writes it again")
	}
	if serves(ctx, cfg.DataDir) {
		return model.Errorf(model.CodeConflict, "the agent of %s runs already", cfg.DataDir)
	}
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(cfg.DataDir, 0o711); err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(cfg.DataDir, "agent.log"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(binary, append(os.Args[1:], "-background=false")...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = base.WithoutSecrets(os.Environ())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // this goroutine may run until the process exits
	for !serves(ctx, cfg.DataDir) {
		select {
		case <-ended:
			text, _ := os.ReadFile(log.Name())
			return fmt.Errorf("the agent has ended:\n%s", strings.TrimSpace(string(text)))
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
	o.Say("The agent runs as process %d (log: %s).", cmd.Process.Pid, log.Name())
	if why := admin.Excluded(cfg.DataDir); why != "" {
		o.Say("Warning: %s.", why)
	}
	return nil
}

func serves(ctx context.Context, dataDir string) bool {
	conn, err := admin.Dial(ctx, dataDir)
	return err == nil && conn.Close() == nil
}
