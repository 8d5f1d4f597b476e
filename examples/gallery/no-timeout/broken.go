// A service that polls a feature flag, with redigo.
//
// The fault: redigo has no read timeout by default, so a request on a hanging connection waits for ever.
package main

import (
	"log"
	"os"
	"time"

	"github.com/gomodule/redigo/redis"
)

func dial() (redis.Conn, error) {
	return redis.DialURL(os.Getenv("REDIS_URL"))
}

func main() {
	pool := redis.Pool{Dial: dial, MaxIdle: 1}
	for range time.Tick(100 * time.Millisecond) {
		connection := pool.Get()
		if _, err := connection.Do("GET", "flag:checkout"); err != nil {
			log.Print(err)
		}
		connection.Close()
	}
}
