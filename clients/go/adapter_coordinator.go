package redislock

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A dialer opens a dedicated connection to a coordinator. A go-redis pool is unsuitable: it would resend LOCK.QACQUIRE
// after an error, and it cannot close the connection of a cancelled BLOCK request.
type dialer func(ctx context.Context) (connection, error)

// A connection is one socket to a coordinator. It never reconnects, and never resends a command.
type connection interface {
	// execute sends a command and waits for the reply. If ctx ends first, execute closes the connection, which aborts
	// the command on the coordinator, and returns errNoReply.
	execute(ctx context.Context, c command) result
	close()
}

func newDialer(options redis.Options) dialer {
	if options.Addr == "" {
		options.Addr = "localhost:6379"
	}
	if options.Network == "" {
		options.Network = "tcp"
		if strings.HasPrefix(options.Addr, "/") {
			options.Network = "unix"
		}
	}
	if options.Dialer == nil {
		options.Dialer = redis.NewDialer(&redis.Options{DialTimeout: attemptTimeout, TLSConfig: options.TLSConfig})
	}
	// Use RESP2, because RESP3's push messages can make go-redis move the connection to another server.
	options.Protocol = 2
	options.PoolSize, options.MinIdleConns, options.MaxRetries = 1, 0, -1
	options.ReadTimeout, options.WriteTimeout = -1, -1
	options.ConnMaxIdleTime, options.ConnMaxLifetime = -1, 0
	return func(ctx context.Context) (connection, error) {
		socket, err := dial(ctx, options)
		if err != nil {
			return nil, err
		}
		options := options
		options.Dialer = func(context.Context, string, string) (net.Conn, error) { return socket, nil }
		return clientConnection{redis.NewClient(&options), socket}, nil
	}
}

// dial connects on another goroutine so that it can return as soon as ctx ends. Older versions of go-redis ignore the
// context when they connect with TLS.
func dial(ctx context.Context, options redis.Options) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	began := time.Now()
	connected, failed := make(chan net.Conn), make(chan error, 1)
	go func() {
		socket, err := options.Dialer(ctx, options.Network, options.Addr)
		if err != nil {
			failed <- err
			return
		}
		select {
		case connected <- socket:
		case <-ctx.Done():
			socket.Close()
		}
	}()
	select {
	case socket := <-connected:
		return socket, nil
	case err := <-failed:
		// Do not return the context error of the dial's own timeout. The application would mistake it for the deadline
		// of its own context.
		if ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
	case <-ctx.Done():
	}
	if options.TLSConfig != nil && time.Since(began) >= slowHandshake {
		return nil, unfinishedHandshake(options.Addr)
	}
	return nil, errNoReply
}

// A clientConnection is a go-redis client that uses the same single socket for its whole life.
type clientConnection struct {
	client *redis.Client
	socket net.Conn
}

func (c clientConnection) execute(ctx context.Context, request command) result {
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	value, err := c.client.Do(context.WithoutCancel(ctx), request...).Result()
	if isOpen := stop(); !isOpen {
		return result{err: errNoReply}
	}
	return result{value: value, err: err}
}

func (c clientConnection) close() {
	c.client.Close()
	c.socket.Close()
}
