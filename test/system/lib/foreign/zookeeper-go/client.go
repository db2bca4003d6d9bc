// Plays the script of zookeeper_clients_test.py through go-zookeeper.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"sort"
	"time"

	"github.com/go-zookeeper/zk"
)

var conn *zk.Conn

func plain(values ...any) (text string) {
	for _, value := range values {
		switch v := value.(type) {
		case *zk.Stat:
			if v != nil {
				text += fmt.Sprintf(" %#x %#x %#x %d %d %d %t %d %d", v.Czxid, v.Mzxid, v.Pzxid, v.Version, v.Cversion,
					v.Aversion, v.EphemeralOwner == conn.SessionID(), v.DataLength, v.NumChildren)
			}
		case []zk.MultiResponse:
			for _, part := range v {
				text += plain(part.String, part.Stat, part.Error)
			}
		case []string:
			sort.Strings(v)
			text += fmt.Sprint(" ", v)
		case []byte:
			text += " " + string(v)
		case <-chan zk.Event:
		default:
			text += fmt.Sprint(" ", v)
		}
	}
	return text
}

func play(verb, path, data string, number int32) string {
	open := zk.WorldACL(zk.PermAll)
	switch verb {
	case "create":
		return plain(conn.Create(path, []byte(data), number, open))
	case "set":
		return plain(conn.Set(path, []byte(data), number))
	case "delete":
		return plain(conn.Delete(path, number))
	case "get":
		return plain(conn.GetW(path))
	case "exists":
		return plain(conn.ExistsW(path))
	case "children":
		return plain(conn.ChildrenW(path))
	case "getacl":
		return plain(conn.GetACL(path))
	case "setacl":
		return plain(conn.SetACL(path, []zk.ACL{{Perms: number, Scheme: data, ID: "anyone"}}, -1))
	case "auth":
		return plain(conn.AddAuth("digest", []byte(data)))
	case "sync":
		return plain(conn.Sync(path))
	}
	return plain(conn.Multi(&zk.CreateRequest{Path: path + "/m-", Data: []byte(data), Acl: open, Flags: zk.FlagSequence},
		&zk.CheckVersionRequest{Path: path, Version: number}, &zk.SetDataRequest{Path: path, Data: []byte(data), Version: -1}))
}

func watch(event zk.Event) {
	if event.State == zk.StateExpired {
		fmt.Println("Expired")
	} else if event.Type > 0 {
		fmt.Println("event", event.Type, event.Path)
	}
}

func main() {
	var err error
	conn, _, err = zk.Connect(os.Args[1:], 4*time.Second, zk.WithEventCallback(watch), zk.WithLogger(log.New(io.Discard, "", 0)))
	for err == nil {
		var verb, path, data string
		var number int32
		if _, err = fmt.Scan(&verb, &path, &data, &number); err == nil {
			fmt.Println(verb, play(verb, path, data, number))
		}
	}
	log.Fatal(err)
}
