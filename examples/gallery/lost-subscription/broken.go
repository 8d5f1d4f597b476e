// A listener that only subscribes to a channel, with redigo.
//
// The fault: it connects to the new primary after a failover, but its subscription has ended with the old connection.
package main

import (
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

func dialPrimary(sentinelAddress string) (redis.Conn, error) {
	sentinel, err := redis.Dial("tcp", sentinelAddress, redis.DialReadTimeout(2*time.Second))
	if err != nil {
		return nil, err
	}
	defer sentinel.Close()
	service := os.Getenv("REDIS_SENTINEL_SERVICE")
	primary, err := redis.Strings(sentinel.Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", service))
	if err != nil {
		return nil, err
	}
	return redis.Dial("tcp", net.JoinHostPort(primary[0], primary[1]))
}

func connect() redis.PubSubConn {
	for {
		for _, sentinel := range strings.Split(os.Getenv("REDIS_SENTINELS"), ",") {
			time.Sleep(100 * time.Millisecond)
			connection, err := dialPrimary(sentinel)
			if err == nil {
				return redis.PubSubConn{Conn: connection}
			}
			log.Print(err)
		}
	}
}

func main() {
	listener := connect()
	listener.Subscribe("news") // If this fails, Receive returns the error.
	for {
		switch event := listener.Receive().(type) {
		case redis.Message:
			log.Printf("news: %s", event.Data)
		case error:
			log.Print(event)
			listener.Close()
			listener = connect()
		}
	}
}
