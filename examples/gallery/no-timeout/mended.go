// A service that polls a feature flag, with redigo.
//
// The remedy: with a read timeout the request fails, and the pool replaces the connection.
package main

import (
	"log"
	"os"
	"time"

	"github.com/gomodule/redigo/redis"
)

func dial() (redis.Conn, error) {
	return redis.DialURL(os.Getenv("REDIS_URL"), redis.DialReadTimeout(time.Second))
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
