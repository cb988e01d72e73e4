package redislock

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// A publisher subscribes to a channel on one server, over a dedicated connection.
type publisher func(ctx context.Context, channel string) (subscription, error)

type subscription interface {
	// receive returns the next event, or os.ErrDeadlineExceeded if none arrives within attemptTimeout.
	receive(ctx context.Context) (event, error)
	ping(ctx context.Context) error
	close()
}

// An event is a message or a confirmation that a subscription received. The zero value stands for any other reply, such
// as PONG, which only shows that the connection is alive.
type event struct {
	isConfirmation bool
	message        string
}

func publisherOf(client redis.UniversalClient) publisher {
	return func(ctx context.Context, channel string) (subscription, error) {
		return pubSub{client.Subscribe(ctx, channel)}, nil
	}
}

type pubSub struct{ *redis.PubSub }

func (p pubSub) receive(ctx context.Context) (event, error) {
	received, err := p.ReceiveTimeout(ctx, attemptTimeout)
	switch received := received.(type) {
	case *redis.Message:
		return event{message: received.Payload}, err
	case *redis.Subscription:
		return event{isConfirmation: true}, err
	}
	return event{}, err
}

func (p pubSub) ping(ctx context.Context) error { return p.Ping(ctx) }
func (p pubSub) close()                         { p.Close() }
