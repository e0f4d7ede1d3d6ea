package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// maxUploads limits the concurrent processes that convert or plan and, separately, those that apply. With separate limits,
	// an editor's preview need not wait while an apply pulls an image. One caller gets two of each.
	maxUploads = 3
	// applyLifetime is the timeout of an apply process. It is long enough to pull images.
	applyLifetime = 15 * time.Minute
)

// applyRoutes check permissions only coarsely, before starting a helper process. Each API call of that process is then
// authorized with the caller's token.
func (s *Server) applyRoutes() []Route {
	return here(
		put("/v1/apply/convert", "Turn uploaded files, or the options for an image, into job files and a report.", s.serveUpload(upload.Convert)).
			needs(rpc.Can(acl.Namespace, acl.ParseJob, acl.PlanJob, acl.RegisterJob)),
		put("/v1/apply/plan", "Also list the steps that applying them would take, with each job's plan. It writes nothing.", s.serveUpload(upload.Plan)).
			needs(rpc.Can(acl.Namespace, acl.SubmitJob, acl.PlanJob)),
		put("/v1/apply", "Apply uploaded job files, Compose files or manifests, or run an image.", s.serveUpload(upload.Apply)).
			needs(rpc.Can(acl.Namespace, acl.SubmitJob, acl.RegisterJob)),
	)
}

func (s *Server) serveUpload(mode upload.Mode) Handler {
	return func(q *request) (any, error) {
		r := &upload.Request{Mode: mode, Region: q.query.Region, Namespace: q.query.Namespace}
		if r.Namespace == model.AllNamespaces {
			return nil, bad("name one namespace for the jobs whose files name none, not *")
		}
		if err := q.body(&r.Upload, false); err != nil {
			return nil, err
		}
		if err := upload.Check(&r.Upload); err != nil {
			return nil, err
		}
		if u := &r.Upload; u.Deploy != nil && (mode != upload.Apply || u.Set == "" || u.Digest != "") {
			return nil, bad("Deploy has no plan: send it to /v1/apply, with Files and Set")
		}
		if !canStartParser {
			return nil, &statusError{http.StatusNotImplemented, "this program embeds the API without its helper processes, and reads no uploads"}
		}
		turns, lifetime := s.turnsFor(mode)
		release, err := q.takeTurn(turns, parseWait, "uploads")
		if err != nil {
			return nil, err
		}
		defer release()
		q.releaseLargeBody() // the process may need the large-body slot itself, to submit a large job
		ctx, cancel := context.WithTimeout(q.r.Context(), lifetime)
		defer cancel()
		header := http.Header{"X-Nomad-Token": {q.query.AuthToken}}
		for _, name := range []string{api.ReasonHeader, api.NoBackupHeader, api.NoWatchHeader} {
			header[name] = q.r.Header[name]
		}
		return s.runUpload(ctx, r, header, q.r.RemoteAddr)
	}
}

func (s *Server) turnsFor(mode upload.Mode) (turns *keylock.Pool, lifetime time.Duration) {
	if mode == upload.Apply {
		return s.applies, applyLifetime
	}
	return s.previews, parserLifetime
}

// RunWatched plans or applies the files of a watched repository for the leader, with the rights of a token.
func (s *Server) RunWatched(ctx context.Context, token string, r *upload.Request) (*api.ApplyResult, error) {
	if !canStartParser {
		return nil, errors.New("this program embeds the servers without their helper processes")
	}
	turns, _ := s.turnsFor(r.Mode)
	release, err := turns.Acquire(ctx, "watches of "+r.Namespace)
	if err != nil {
		return nil, err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, applyLifetime)
	defer cancel()
	encoded, err := s.runUpload(ctx, r, http.Header{"X-Nomad-Token": {token}, api.ReasonHeader: {url.PathEscape(r.Watch.Reason)}}, "")
	if err != nil {
		return nil, err
	}
	var result api.ApplyResult
	return &result, json.Unmarshal(encoded, &result)
}

// runUpload starts a child process that handles the uploaded files, and serves that process's API calls until it exits.
// Those get the header and the address of whoever has sent the files, and so their permissions.
func (s *Server) runUpload(ctx context.Context, r *upload.Request, header http.Header, from string) (json.RawMessage, error) {
	private, err := os.MkdirTemp("/dev/shm", "steppe-upload-") // in memory, because files may have secrets
	if err != nil {
		private, err = os.MkdirTemp("", "steppe-upload-")
	}
	if err != nil {
		return nil, fmt.Errorf("make a directory for the upload: %w", err)
	}
	defer os.RemoveAll(private)
	root := filepath.Join(private, "root") // the process makes this directory accessible to all users
	if err := os.Mkdir(root, 0o700); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", filepath.Join(root, upload.Socket))
	if err != nil {
		return nil, err
	}
	serving, stop := context.WithCancel(ctx)
	var server errgroup.Group
	asCaller := func(w http.ResponseWriter, call *http.Request) {
		call.Header, call.RemoteAddr = header.Clone(), from
		s.handler.ServeHTTP(w, call)
	}
	server.Go(func() error { return Serve(serving, l, http.HandlerFunc(asCaller), s.cfg.Logger) })
	cmd := childCommand(ctx, upload.Program)
	cmd.Dir = root
	if len(r.Upload.Files) > 0 {
		cmd.SysProcAttr = upload.Attributes()
	}
	var outcome upload.Outcome
	err = runChild(cmd, "the upload", r, &outcome)
	stop()
	_ = server.Wait() // the process has reported the calls that failed
	var errno syscall.Errno
	switch {
	case cmd.SysProcAttr != nil && cmd.Process == nil && errors.As(err, &errno):
		return nil, upload.Unconfined(errno)
	case ctx.Err() != nil:
		return nil, model.Errorf(model.CodeUnavailable, "the upload was not finished in time: plan it again to see what is left to do")
	case err != nil:
		return nil, err
	case outcome.Error != "":
		return nil, model.Errorf(outcome.Code, "%s", outcome.Error)
	}
	return outcome.Result, nil
}
