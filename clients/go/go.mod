module redis-lock.invalid/redis-lock.git/clients/go

// The domain above is reserved, and stands in until the project has a public address.

// These are the oldest versions that work. Raising one raises it in every application.
go 1.27.0

require github.com/redis/go-redis/v9 v9.0.5

require (
	github.com/cespare/xxhash/v2 v2.2.0 // indirect
	github.com/dgryski/go-rendezvous v0.0.0-20200823014737-9f7001d12a5f // indirect
)
