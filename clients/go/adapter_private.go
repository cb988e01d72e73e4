package redislock

import (
	"reflect"

	"github.com/redis/go-redis/v9"
)

// This file has all that the package relies on beyond the public API of go-redis. Tested: 9.0.5, 9.7.3, 9.17.2 and 9.24.1.
//
//	name                             if it changes
//	hooksMixin, its state and slice  the client counts as having hooks, which is slower and safe
//	the address "FailoverClient"     waiters poll after a failover, until their connection is closed
//
// A countedToken also relies on one call of MarshalBinary for each write of a command.

// followsSentinel reports whether a client came from redis.NewFailoverClient.
func followsSentinel(options *redis.Options) bool { return options.Addr == "FailoverClient" }

// mayHaveHooks reports false only for a client that is known to send commands as they are. go-redis does not export
// its hooks, so this reads its fields, and a version with other fields counts as having hooks.
func mayHaveHooks(client redis.UniversalClient) bool {
	switch client.(type) {
	case *redis.Client, *redis.ClusterClient, *redis.Ring:
	default:
		return true // The application's own type may override Do.
	}
	hooks := field(reflect.ValueOf(client), "hooksMixin")
	// Newer versions keep the list behind an atomic pointer. Older ones read their hooks without a mutex, too.
	if state := field(hooks, "state"); state.Kind() == reflect.Pointer && !state.IsNil() {
		load := reflect.NewAt(state.Type().Elem(), state.UnsafePointer()).MethodByName("Load")
		if !load.IsValid() || load.Type().NumIn() != 0 || load.Type().NumOut() != 1 {
			return true
		}
		hooks = load.Call(nil)[0]
	}
	list := field(hooks, "slice")
	return !list.IsValid() || list.Type() != reflect.TypeFor[[]redis.Hook]() || list.Len() > 0
}

// field returns the zero Value if there is no such field.
func field(value reflect.Value, name string) reflect.Value {
	if value = reflect.Indirect(value); value.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return value.FieldByName(name)
}
