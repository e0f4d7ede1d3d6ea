package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Decoding a large body takes many times its size in memory, so only a few are processed at once.
const (
	largeBodyBytes   = 256 << 10
	largeBodyObjects = 2000
	maxLargeBodies   = 3 // a single caller may use at most two of these
	// largeBodyTime is how long a request with a large body may wait to be processed. The upload then gets the same time again,
	// so that a stalled client does not block others for long.
	largeBodyTime = time.Minute
)

// rawBody reads a JSON body within the limits.
func (q *request) rawBody(limit int64) ([]byte, error) {
	body := http.MaxBytesReader(q.w, q.r.Body, limit)
	raw, err := io.ReadAll(io.LimitReader(body, largeBodyBytes))
	if err != nil {
		return nil, bodyError(err, limit)
	}
	if len(raw) < largeBodyBytes && model.CountJSON(raw).Objects < largeBodyObjects {
		return raw, nil
	}
	if q.releaseBody, err = q.takeTurn(q.s.largeBodies, largeBodyTime, "large requests"); err != nil {
		return nil, err
	}
	stalled := time.AfterFunc(largeBodyTime, func() { _ = http.NewResponseController(q.w).SetReadDeadline(time.Now()) })
	rest, err := io.ReadAll(body)
	stalled.Stop()
	if err != nil {
		return nil, bodyError(err, limit)
	}
	raw = append(raw, rest...)
	if err := model.CountJSON(raw).Check(); err != nil {
		return nil, &statusError{http.StatusRequestEntityTooLarge, fmt.Sprintf("%s too large: %v", errtext.BodyTooLarge, err)}
	}
	return raw, nil
}

func (q *request) releaseLargeBody() {
	if q.releaseBody != nil {
		q.releaseBody()
	}
}

// takeTurn acquires a slot in a concurrency limit for the request's caller. It fails with 429 if none becomes free within patience.
func (q *request) takeTurn(slots *keylock.Pool, patience time.Duration, what string) (release func(), err error) {
	ctx, cancel := context.WithTimeout(q.r.Context(), patience)
	defer cancel()
	release, err = slots.Acquire(ctx, q.party())
	if err != nil && q.r.Context().Err() == nil {
		q.w.Header().Set("Retry-After", "1")
		return nil, &statusError{http.StatusTooManyRequests, "Too many requests: this agent is busy with other " + what + "; try again"}
	}
	return release, err
}

// party identifies the caller for concurrency limits. All callers without a valid token count as one.
func (q *request) party() string {
	if g := q.s.cfg.Guard; g != nil {
		if who, err := g.Resolve(q.r.Context(), q.token()); err == nil && who.Kind != acl.KindAnonymous {
			return rpc.Party(who)
		}
	}
	return ""
}

func bodyError(err error, limit int64) error {
	var tooLarge *http.MaxBytesError
	switch {
	case !errors.As(err, &tooLarge):
		return bad("the request body ended early: %v", err)
	case tooLarge.Limit < limit:
		return &statusError{http.StatusRequestEntityTooLarge,
			fmt.Sprintf("%s larger than the limit of %d KB (limits.http_max_request_kb)", errtext.BodyTooLarge, tooLarge.Limit>>10)}
	}
	return &statusError{http.StatusRequestEntityTooLarge, fmt.Sprintf("%s larger than the limit of %d MB", errtext.BodyTooLarge, limit>>20)}
}
