// A web service that notes the time of the last visit in a cluster, with redigo.
//
// The fault: it learns of a new primary only from a MOVED reply, and a dead node sends none.
package main

import (
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"
)

var (
	lock  sync.Mutex
	owner = os.Getenv("REDIS_URL") // The node that is believed to have the key.
)

func call(url, command string, arguments ...any) (any, error) {
	connection, err := redis.DialURL(url, redis.DialReadTimeout(2*time.Second))
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	return connection.Do(command, arguments...)
}

func visit(response http.ResponseWriter, request *http.Request) {
	lock.Lock()
	defer lock.Unlock()
	for request.Context().Err() == nil {
		_, err := call(owner, "SET", "last-visit", time.Now().UnixMilli())
		if err == nil {
			return
		}
		log.Print(err)
		if words := strings.Fields(err.Error()); words[0] == "MOVED" {
			owner = "redis://" + words[2]
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func main() {
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(visit)))
}
