// Command guest is the static program in the tests' container image.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/term"
)

func main() {
	if filepath.Base(os.Args[0]) == "httpd" {
		log.Fatal(httpd())
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(verb string, args []string) error {
	switch verb {
	case "serve": // PORT: read to EOF, then echo the input; "end" exits with code 7
		return serve(args[0])
	case "page": // PORT: answer HTTP requests with their path
		page := func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "page", r.URL.Path) }
		return http.ListenAndServe(":"+args[0], http.HandlerFunc(page))
	case "ask": // ADDRESS: send the input, print the answer
		return ask(args[0])
	case "cat":
		_, err := io.Copy(os.Stdout, os.Stdin)
		return err
	case "move": // FROM TO: rename a file, and print it
		if err := os.Rename(args[0], args[1]); err != nil {
			return err
		}
		data, err := os.ReadFile(args[1])
		fmt.Print(string(data))
		return err
	case "read": // FILE
		data, err := os.ReadFile(args[0])
		fmt.Print(string(data))
		return err
	case "open": // FILE [MAJOR MINOR]: with numbers, first make it a character device
		return open(args[0], args[1:])
	case "write": // FILE TEXT
		return os.WriteFile(args[0], []byte(args[1]), 0o600)
	case "exit": // CODE
		code, err := strconv.Atoi(args[0])
		if err == nil {
			os.Exit(code)
		}
		return err
	case "env": // NAME
		fmt.Println(os.Getenv(args[0]))
		return nil
	case "terminal":
		fmt.Printf("terminal: %v, TERM=%s\n", term.IsTerminal(0) && term.IsTerminal(1), os.Getenv("TERM"))
		return nil
	}
	return fmt.Errorf("no verb %s", verb)
}

// httpd imitates busybox's web server, with its log format and the options that the tutorial uses.
func httpd() error {
	flag.Bool("f", false, "")
	flag.Bool("v", false, "")
	port, home := flag.String("p", "80", ""), flag.String("h", ".", "")
	flag.Parse()
	return http.ListenAndServe(":"+*port, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, from, _ := net.SplitHostPort(r.RemoteAddr)
		fmt.Fprintf(os.Stderr, "[::ffff:%s]:%s: response:200\n", host, from)
		http.FileServer(http.Dir(*home)).ServeHTTP(w, r)
	}))
}

func open(path string, numbers []string) error {
	if len(numbers) == 2 {
		major, _ := strconv.Atoi(numbers[0])
		minor, _ := strconv.Atoi(numbers[1])
		if err := syscall.Mknod(path, syscall.S_IFCHR|0o600, major<<8|minor); err != nil {
			return err
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func serve(port string) error {
	l, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}
	fmt.Println("it listens")
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			heard, err := io.ReadAll(conn)
			if string(heard) == "end\n" {
				os.Exit(7)
			}
			if err == nil {
				fmt.Fprintf(conn, "heard %s", heard)
			}
		}()
	}
}

func ask(address string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := io.Copy(conn, os.Stdin); err != nil {
		return err
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	_, err = io.Copy(os.Stdout, conn)
	return err
}
