package redislock

import (
	"context"
	"crypto/tls"
	"net"
	"testing"

	"github.com/redis/go-redis/v9"
)

// If a new version of go-redis stores its hooks differently, the package assumes that every client has hooks and stops
// pipelining. This test makes that visible.
func TestPlainClientsAreKnownToHaveNoHooks(t *testing.T) {
	for _, client := range []redis.UniversalClient{
		redis.NewClient(&redis.Options{Network: "unix", Addr: t.TempDir()}),
		redis.NewClusterClient(&redis.ClusterOptions{}),
		redis.NewRing(&redis.RingOptions{}),
	} {
		if mayHaveHooks(client) {
			t.Errorf("%T counts as having hooks", client)
		}
		client.Close()
	}
}

func TestOnlyPlainClientsSendDirectly(t *testing.T) {
	for name, options := range map[string]*redis.Options{
		"plain":       {Password: "secret"},
		"TLS":         {TLSConfig: &tls.Config{}},
		"no deadline": {ReadTimeout: -2},
		"dialer":      {Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }},
		"credentials": {CredentialsProvider: func() (string, string) { return "", "" }},
	} {
		options.Network, options.Addr = "unix", t.TempDir()
		client := redis.NewClient(options)
		if _, isDirect := newAdapter(client).(*directAdapter); isDirect != (name == "plain") {
			t.Errorf("%s: direct is %v", name, isDirect)
		}
		if client.Options().ContextTimeoutEnabled {
			t.Errorf("%s: the application's client was changed", name)
		}
		client.Close()
	}
}
