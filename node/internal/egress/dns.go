package egress

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/net/ipv4"

	"holdfast/client"
	"holdfast/node/internal/outbound"
)

const (
	dnsPort        = 53
	maxQueryBytes  = 1232 // what resolvers offer with EDNS
	dnsTTLSeconds  = 30
	dnsIdleTimeout = 10 * time.Second
)

// resolve returns the response to a DNS message, or nil if it is no query. It never asks
// another server, so a task can neither send data out by DNS nor read an internal zone.
func (p *proxy) resolve(query []byte) []byte {
	var parser dnsmessage.Parser
	header, err := parser.Start(query)
	if err != nil || header.Response {
		return nil
	}
	response := dnsmessage.Message{Header: dnsmessage.Header{
		ID: header.ID, OpCode: header.OpCode, RecursionDesired: header.RecursionDesired, Response: true, RecursionAvailable: true,
	}}
	switch question, err := parser.Question(); {
	case err != nil:
		response.RCode = dnsmessage.RCodeFormatError
	case header.OpCode != 0 || question.Class != dnsmessage.ClassINET:
		response.Questions = []dnsmessage.Question{question}
		response.RCode = dnsmessage.RCodeNotImplemented
	default:
		response.Questions = []dnsmessage.Question{question}
		response.Answers, response.RCode = p.records(question)
	}
	packed, _ := response.Pack() // nil for a name that cannot be encoded
	return packed
}

// records has only addresses of IPv4, the gateway's one family.
func (p *proxy) records(q dnsmessage.Question) ([]dnsmessage.Resource, dnsmessage.RCode) {
	target, err := outbound.ParseTarget(q.Name.String(), 0)
	if err != nil || target.IsIP() || strings.HasSuffix(target.Host, ".arpa") {
		return nil, dnsmessage.RCodeNameError
	}
	own := target.Host == "localhost" || strings.HasSuffix(target.Host, ".localhost")
	granted := p.grants.current().coversName(target.Host)
	if !own && !granted {
		if q.Type == dnsmessage.TypeA { // programs ask for several types at once
			_ = p.meter.deny(target.Host, client.DeniedHost)
		}
		return nil, dnsmessage.RCodeNameError
	}
	if q.Type != dnsmessage.TypeA {
		return nil, dnsmessage.RCodeSuccess
	}
	addr := localhost
	if !own {
		addr = p.names.addressOf(target.Host)
	}
	return []dnsmessage.Resource{{
		Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: dnsTTLSeconds},
		Body:   &dnsmessage.AResource{A: addr.As4()},
	}}, dnsmessage.RCodeSuccess
}

// serveDNS responds to queries over UDP until the socket is closed.
func (p *proxy) serveDNS(socket *ipv4.PacketConn) {
	query := make([]byte, maxQueryBytes)
	for p.dnsPace.Wait(p.ctx) == nil {
		n, sent, from, err := socket.ReadFrom(query)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || sent == nil {
			continue
		}
		if response := p.resolve(query[:n]); response != nil {
			_, _ = socket.WriteTo(response, &ipv4.ControlMessage{Src: sent.Dst}, from) // the resolver asks again
		}
	}
}

// serveDNSStream responds to the queries on one TCP connection.
func (p *proxy) serveDNSStream(conn net.Conn) {
	defer conn.Close()
	query := make([]byte, maxQueryBytes)
	for p.dnsPace.Wait(p.ctx) == nil {
		_ = conn.SetDeadline(time.Now().Add(dnsIdleTimeout)) // reading reports a closed connection
		var length uint16
		if binary.Read(conn, binary.BigEndian, &length) != nil || length > maxQueryBytes {
			return
		}
		if _, err := io.ReadFull(conn, query[:length]); err != nil {
			return
		}
		response := p.resolve(query[:length])
		if response == nil {
			return
		}
		framed := binary.BigEndian.AppendUint16(nil, uint16(len(response)))
		if _, err := conn.Write(append(framed, response...)); err != nil {
			return
		}
	}
}
