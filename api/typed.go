package api

import "context"

// get reads a value of type T.
func get[T any](ctx context.Context, c *Client, path string, q *Query) (out T, m Meta, err error) {
	m, err = c.Get(ctx, path, q, &out)
	return out, m, err
}

// getObject reads an object of type T. The result is not nil, even with an error.
func getObject[T any](ctx context.Context, c *Client, path string, q *Query) (*T, Meta, error) {
	out, m, err := get[T](ctx, c, path, q)
	return &out, m, err
}

// withoutMeta drops the Meta from the results of a read.
func withoutMeta[T any](out T, _ Meta, err error) (T, error) { return out, err }

// put sends the value in as the request body, and returns the decoded response. The result is never nil, even with an error.
func put[T any](ctx context.Context, c *Client, path string, q *Query, in any) (*T, error) {
	var out T
	_, err := c.Put(ctx, path, q, in, &out)
	return &out, err
}

// write sends the value in as the request body, and ignores the response body.
func (c *Client) write(ctx context.Context, path string, q *Query, in any) error {
	_, err := c.Put(ctx, path, q, in, nil)
	return err
}
