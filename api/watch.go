package api

import "net/http"

// NoWatchHeader has the value "true" for Config.NoWatch.
const NoWatchHeader = "X-Steppe-No-Watch"

// WithoutWatch returns a client of the same agent that has Config.NoWatch.
func (c *Client) WithoutWatch() *Client {
	other := *c
	other.cfg.NoWatch = true
	return &other
}

// setReleaseHeaders passes on the options for a release that a request may begin.
func (c *Client) setReleaseHeaders(req *http.Request) {
	if c.cfg.NoWatch {
		req.Header.Set(NoWatchHeader, "true")
	}
	if c.cfg.NoBackup {
		req.Header.Set(NoBackupHeader, "true")
	}
}
