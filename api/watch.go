package api

// NoWatchHeader has the value "true" for Config.NoWatch.
const NoWatchHeader = "X-Steppe-No-Watch"

// WithoutWatch returns a client of the same agent that has Config.NoWatch.
func (c *Client) WithoutWatch() *Client {
	other := *c
	other.cfg.NoWatch = true
	return &other
}
