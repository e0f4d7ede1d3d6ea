package provider

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// CloudflareAPI is the address of Cloudflare's API.
	CloudflareAPI = "https://api.cloudflare.com/client/v4"
	// blockedFor is how long Cloudflare refuses a user who has exceeded its rate limit.
	blockedFor = 5 * time.Minute
	maxAnswer  = 16 << 20
)

// Cloudflare is a zone at Cloudflare.
type Cloudflare struct {
	URL, Zone, Token string
	// Direct is a name that is not for the web, and so does not follow a wildcard behind Cloudflare's proxy.
	Direct string

	id           string
	listed       map[Record]string // the IDs from the last List
	proxied      map[string]bool   // by name
	blockedUntil time.Time
}

type cloudflareRecord struct {
	ID      string `json:"id,omitempty"`
	Name    string `json:"name,omitempty"`
	Type    string `json:"type,omitempty"`
	Content string `json:"content,omitempty"`
	TTL     int    `json:"ttl,omitempty"`
	Proxied bool   `json:"proxied,omitempty"`
}

type cloudflareError struct {
	Code    int
	Message string
	// Chain has the real reason below a general one, such as "DNS Validation Error".
	Chain []cloudflareError `json:"error_chain"`
}

type cloudflareAnswer struct {
	Success bool
	Errors  []cloudflareError
	Result  any
	Info    struct {
		Pages int `json:"total_pages"`
		Count int `json:"total_count"`
	} `json:"result_info"`
}

func (c *Cloudflare) call(ctx context.Context, method, path string, body []byte, result any) (*cloudflareAnswer, error) {
	if time.Now().Before(c.blockedUntil) {
		return nil, c.limited()
	}
	req, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.Token)
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Client{Timeout: timeout}).Do(req)
	if err != nil {
		return nil, fmt.Errorf("the leader cannot reach Cloudflare: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusTooManyRequests {
		seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 12) // 0 without the header
		c.blockedUntil = time.Now().Add(cmp.Or(time.Duration(seconds)*time.Second, blockedFor))
		return nil, c.limited()
	}
	answer := &cloudflareAnswer{Result: result}
	if json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(answer) == nil && answer.Success {
		return answer, nil
	}
	why := resp.Status
	for _, e := range answer.Errors {
		for _, e := range append([]cloudflareError{e}, e.Chain...) {
			why += fmt.Sprintf(", %.200s (%d)", e.Message, e.Code)
		}
	}
	// A token of the wrong form gets status 400.
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden || resp.StatusCode == http.StatusBadRequest && c.id == "" {
		why += ": it takes an API token with the permission Zone, DNS, Edit for " + c.Zone
	}
	return nil, errors.New("the answer of Cloudflare is " + why)
}

func (c *Cloudflare) limited() error {
	return fmt.Errorf("the rate limit of Cloudflare is reached until %s UTC", c.blockedUntil.UTC().Format(time.TimeOnly))
}

// List implements Provider.
func (c *Cloudflare) List(ctx context.Context) (all []Record, err error) {
	if c.id == "" {
		var zones []struct{ ID, Status string }
		if _, err := c.call(ctx, http.MethodGet, "/zones?name="+url.QueryEscape(c.Zone), nil, &zones); err != nil {
			return nil, err
		}
		for _, z := range zones {
			if z.Status == "active" { // anybody can add a domain to an account, where it stays pending
				c.id = z.ID
			}
		}
		if c.id == "" {
			return nil, fmt.Errorf("the token has no active zone %s at Cloudflare: check the name, its name servers, and the token's zone resources", c.Zone)
		}
	}
	c.listed = map[Record]string{}
	c.proxied = map[string]bool{}
	for page, count := 1, 0; ; page++ {
		var records []cloudflareRecord
		answer, err := c.call(ctx, http.MethodGet, fmt.Sprintf("/zones/%s/dns_records?per_page=1000&page=%d", c.id, page), nil, &records)
		if err != nil {
			return nil, err
		}
		if page > 1 && answer.Info.Count != count { // a record may have slipped between two pages
			return nil, errors.New("the zone changed while it was read")
		}
		count = answer.Info.Count
		for _, from := range records {
			r := canonical(from.Name, from.Type, from.Content)
			c.listed[r] = from.ID
			if r.Type != "TXT" {
				c.proxied[r.Name] = c.proxied[r.Name] || from.Proxied
			}
			all = append(all, r)
		}
		if page >= answer.Info.Pages {
			return all, nil
		}
	}
}

// Apply implements Provider. A name for which the user has turned on Cloudflare's proxy stays behind it.
func (c *Cloudflare) Apply(ctx context.Context, add, remove []Record) error {
	batch := map[string][]cloudflareRecord{}
	for _, r := range remove {
		batch["deletes"] = append(batch["deletes"], cloudflareRecord{ID: c.listed[r]})
	}
	for _, r := range add {
		to := cloudflareRecord{Name: r.Name, Type: r.Type, Content: r.Value, TTL: TTL}
		if r.Type == "TXT" {
			to.Content = `"` + r.Value + `"`
		} else if c.isProxied(r.Name) {
			to.Proxied = true
			to.TTL = 1 // automatic
		}
		batch["posts"] = append(batch["posts"], to)
	}
	body, err := json.Marshal(batch)
	if err == nil {
		_, err = c.call(ctx, http.MethodPost, "/zones/"+c.id+"/dns_records/batch", body, nil)
	}
	return err
}

// isProxied reports whether a name is behind Cloudflare's proxy, by its own records or by the wildcard that answers for it.
func (c *Cloudflare) isProxied(name string) bool {
	proxied, known := c.proxied[name]
	for above := name; !known && above != "" && name != c.Direct; {
		_, above, _ = strings.Cut(above, ".")
		proxied, known = c.proxied["*."+above]
	}
	return proxied
}
