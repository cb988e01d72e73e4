package redislock

import (
	"testing"

	"github.com/redis/go-redis/v9"
)

// A version of go-redis that moves its hooks would otherwise lose pipelining unnoticed.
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
