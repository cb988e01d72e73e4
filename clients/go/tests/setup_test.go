package redislock_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"redislock"
)

// A socketCounter counts the sockets that the client opens and explicitly closes. Counting connections on the server
// would miss a leak, because the garbage collector also closes sockets.
type socketCounter struct{ opened, closed atomic.Int64 }

func (c *socketCounter) dial(ctx context.Context, network, address string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c.opened.Add(1)
	return &countedSocket{socket, sync.OnceFunc(func() { c.closed.Add(1) })}, nil
}

type countedSocket struct {
	net.Conn
	onClose func()
}

func (s *countedSocket) Close() error {
	s.onClose()
	return s.Conn.Close()
}

func TestAFailedHandshakeWithACoordinatorLeaksNoSocket(t *testing.T) {
	for cause, options := range map[string]redis.Options{
		"WRONGPASS":    {Username: "nobody", Password: "wrong"},
		"out of range": {DB: 99},
	} {
		var sockets socketCounter
		options.Addr, options.Dialer = address, sockets.dial
		err := <-acquireAndRelease(t.Context(), redislock.NewQuorum(&options), t.Name())
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("want %s, got %v", cause, err)
		}
		until(t, "all sockets are closed", func() bool { return sockets.closed.Load() == sockets.opened.Load() })
	}
}

func TestAFailedSubscriptionClosesOnlyItsOwnSocket(t *testing.T) {
	// Each ACL rule makes a new subscription fail, but does not affect commands on the connection that is already open.
	for step, rule := range map[string]string{"login": "resetpass", "subscribe": "-subscribe"} {
		t.Run(step, func(t *testing.T) {
			ctx, admin := t.Context(), newServer(t)
			check(t, admin.Do(ctx, "ACL", "SETUSER", "job", "on", ">job", "~*", "&*", "+@all").Err())
			var sockets socketCounter
			client := redis.NewClient(&redis.Options{
				Addr: admin.Options().Addr, Username: "job", Password: "job", PoolSize: 1, Dialer: sockets.dial,
			})
			defer client.Close()
			id, err := client.ClientID(ctx).Result()
			check(t, err)
			check(t, admin.Do(ctx, "ACL", "SETUSER", "job", rule).Err())
			check(t, admin.Do(ctx, "LOCK.ACQUIRE", "k", "other", 60000).Err())

			locks := redislock.New(client)
			defer locks.Close()
			acquireAndRelease(ctx, locks, "k")
			until(t, "the subscriber's sockets are closed", func() bool {
				closed := sockets.closed.Load()
				return closed > 0 && closed == sockets.opened.Load()-1
			})
			if now, err := client.ClientID(ctx).Result(); now != id {
				t.Errorf("the application's connection was %d, and is %d: %v", id, now, err)
			}
		})
	}
}
