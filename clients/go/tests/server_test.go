package redislock_test

import (
	"bufio"
	"cmp"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"
)

// address is the address of the Redis server, with the module loaded, that the tests share.
var address string

// The path is absolute, because the server changes into its own folder before it loads the module.
var module, _ = filepath.Abs(cmp.Or(os.Getenv("REDIS_LOCK_MODULE"), "../../../target/release/libredis_lock.so"))

func TestMain(m *testing.M) {
	address = freeAddress()
	stop := startServer(address)
	code := m.Run()
	stop()
	os.Exit(code)
}

func startServer(address string, settings ...string) (stop func()) {
	_, port, _ := net.SplitHostPort(address)
	servers := cmp.Or(os.Getenv("REDIS_LOCK_SERVERS"), "../../../.servers")
	// A later server on the same port must not find this one's journal.
	folder, err := os.MkdirTemp("", "redis-lock-")
	if err != nil {
		log.Fatal(err)
	}
	server := exec.Command(servers+"/default/server",
		"--port", port, "--bind", "127.0.0.1", "--dir", folder, "--save", "", "--loadmodule", module)
	server.Args = append(server.Args, settings...)
	output, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		log.Fatal(err)
	}
	var text strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&text, lines.Text())
		if strings.Contains(lines.Text(), "Ready to accept connections") {
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				showFaults(lines)
			}()
			return func() {
				server.Process.Kill()
				<-ended
				server.Wait()
				os.RemoveAll(folder)
			}
		}
	}
	log.Fatalf("the server ended:\n%s", &text)
	return nil
}

// showFaults prints the first lines of a crash report, and the module's line for each panic that it caught. It does so
// at once, because a test that panics or times out stops no server.
func showFaults(lines *bufio.Scanner) {
	for left := 0; lines.Scan(); left-- {
		if strings.Contains(lines.Text(), "BUG REPORT START") {
			left = 20
		}
		if left > 0 || strings.Contains(lines.Text(), "a bug, the command is given up") {
			fmt.Fprintln(os.Stderr, lines.Text())
		}
	}
}

const firstPort, ports = 12_000, 20_000

var (
	// portOffset is random, so that concurrent test programs rarely try the same ports.
	portOffset = rand.Int32N(ports)
	portsTried atomic.Int32
)

// freeAddress returns a loopback address with an unused port. It takes ports in turn from below the kernel's own range.
// A port from that range could be given out again before a server binds it, or while a test needs it to stay closed.
func freeAddress() string {
	// A child that is forked meanwhile would keep the listener open until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range ports {
		address := fmt.Sprintf("127.0.0.1:%d", firstPort+(portOffset+portsTried.Add(1))%ports)
		if listener, err := net.Listen("tcp", address); err == nil {
			listener.Close()
			return address
		}
	}
	panic("no port is free")
}

func newClient(t *testing.T) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: address})
	t.Cleanup(func() { client.Close() })
	return client
}
