// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"context"
	"encoding/base64"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// TestTwinWithUsers sends each request with the token of some user, and changes users and roles between them.
func TestTwinWithUsers(t *testing.T) {
	runTwins(t, 1, 20, func(w *twins) func() {
		u := &users{twins: w, passwords: map[string]string{}, byName: map[string][2]string{"wrong": {"x.1", "x.1"}}}
		w.hasUsers = true
		u.install()
		return u.step
	})
}

var (
	userNames = []string{"root", "ann", "bob", "cy"}
	roleNames = []string{"root", "r1", "r2", "r3"}
)

// users has the logins of both sides.
type users struct {
	*twins
	passwords map[string]string
	byName    map[string][2]string // tokens, which may have lapsed
}

// install does what an installer does.
func (u *users) install() {
	for _, role := range roleNames[1:] {
		u.addRole(role)
	}
	for i, name := range userNames {
		u.enable()
		u.addUser(name, false)
		u.enable()
		u.tokens = u.login("root")
		u.grantRole(name, roleNames[i])
	}
	for _, name := range userNames {
		u.login(name)
	}
}

func (u *users) step() {
	u.tokens = u.byName[pick(u.Rand, "root", "ann", "ann", "ann", "bob", "bob", "bob", "cy", "cy", "cy", "", "wrong")]
	switch n := u.IntN(100); {
	case n < 15:
		u.put(u.putRequest())
	case n < 30:
		unary[pb.RangeResponse](u.twins, pb.KV_Range_FullMethodName, u.rangeRequest())
	case n < 32:
		u.rangeStream()
	case n < 37:
		unary[pb.DeleteRangeResponse](u.twins, pb.KV_DeleteRange_FullMethodName, u.deleteRequest())
	case n < 54:
		u.txn(u.txnRequest())
	case n < 67:
		u.leaseStep()
	case n < 72:
		u.createWatcher()
	case n < 75:
		u.otherCall()
	case n < 81:
		u.readUsers()
	case n < 88:
		u.login(pick(u.Rand, userNames...))
	default:
		if !u.oneIn(6) {
			u.tokens = u.login("root")
		}
		u.changeUsers()
	}
}

// login logs a user in, and returns its tokens.
func (u *users) login(name string) [2]string {
	if _, hasPassword := u.passwords[name]; !hasPassword && !u.oneIn(20) { // each failure makes Evensong pause
		return u.byName[name]
	}
	before := u.tokens
	defer func() { u.tokens = before }()
	u.tokens = [2]string{}
	r := &pb.AuthenticateRequest{Name: name, Password: u.passwords[name]}
	if u.oneIn(100) {
		r.Password += "?"
	}
	answers := unary[pb.AuthenticateResponse](u.twins, pb.Auth_Authenticate_FullMethodName, r)
	if answers[etcd] != nil {
		u.byName[name] = [2]string{answers[etcd].Token, answers[evensong].Token}
	}
	return u.byName[name]
}

func (u *users) user() string { return pick(u.Rand, append(slices.Repeat(userNames, 4), "", "eve")...) }

func (u *users) role() string {
	return pick(u.Rand, append(slices.Repeat(roleNames[1:], 6), "root", "", "r9")...)
}

func (u *users) enable() {
	unary[pb.AuthEnableResponse](u.twins, pb.Auth_AuthEnable_FullMethodName, &pb.AuthEnableRequest{})
}

func (u *users) addUser(name string, noPassword bool) {
	r := &pb.AuthUserAddRequest{Name: name, Password: "a long password of " + name}
	if noPassword {
		r.Options = &authpb.UserAddOptions{NoPassword: true}
	}
	if unary[pb.AuthUserAddResponse](u.twins, pb.Auth_UserAdd_FullMethodName, r)[etcd] != nil {
		u.passwords[name] = r.Password
	}
}

// addRole adds a role with some keys, and gives it to a user.
func (u *users) addRole(role string) {
	r := &pb.AuthRoleAddRequest{Name: role}
	if unary[pb.AuthRoleAddResponse](u.twins, pb.Auth_RoleAdd_FullMethodName, r)[etcd] == nil {
		return
	}
	for range 6 {
		u.grantKeys(role)
	}
	u.grantRole(u.user(), role)
}

func (u *users) grantRole(name, role string) {
	r := &pb.AuthUserGrantRoleRequest{User: name, Role: role}
	unary[pb.AuthUserGrantRoleResponse](u.twins, pb.Auth_UserGrantRole_FullMethodName, r)
}

// grantKeys grants a role some keys, unless it has another range with the same first key: see exceptions.
func (u *users) grantKeys(role string) {
	keys := u.rangeRequest()
	p := &authpb.Permission{Key: keys.Key, RangeEnd: keys.RangeEnd}
	p.PermType = pick(u.Rand, authpb.Permission_READ, authpb.Permission_WRITE, authpb.Permission_READWRITE,
		authpb.Permission_READWRITE)
	for _, old := range u.permissions(role) {
		if slices.Equal(old.Key, p.Key) {
			p.RangeEnd = old.RangeEnd
		}
	}
	r := &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p}
	if u.oneIn(30) {
		r.Perm = nil
	}
	unary[pb.AuthRoleGrantPermissionResponse](u.twins, pb.Auth_RoleGrantPermission_FullMethodName, r)
}

func (u *users) permissions(role string) []*authpb.Permission {
	r := &pb.AuthRoleGetRequest{Role: role}
	return unary[pb.AuthRoleGetResponse](u.twins, pb.Auth_RoleGet_FullMethodName, r)[etcd].GetPerm()
}

func (u *users) revokeKeys(role string) {
	p := pick(u.Rand, append(u.permissions(role), &authpb.Permission{Key: u.key()})...)
	r := &pb.AuthRoleRevokePermissionRequest{Role: role, Key: p.Key, RangeEnd: p.RangeEnd}
	unary[pb.AuthRoleRevokePermissionResponse](u.twins, pb.Auth_RoleRevokePermission_FullMethodName, r)
}

func (u *users) changePassword(name string) {
	password := string(u.value()) + "."
	password = base64.StdEncoding.EncodeToString([]byte(password[:min(len(password), 30)]))
	r := &pb.AuthUserChangePasswordRequest{Name: name, Password: password}
	if !u.oneIn(4) {
		hash, _ := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		r.Password, r.HashedPassword = "", base64.StdEncoding.EncodeToString(hash)
	}
	if unary[pb.AuthUserChangePasswordResponse](u.twins, pb.Auth_UserChangePassword_FullMethodName, r)[etcd] != nil {
		u.passwords[name] = password
	}
}

func (u *users) changeUsers() {
	w := u.twins
	switch n := u.IntN(100); {
	case n < 28:
		u.grantKeys(u.role())
	case n < 42:
		u.revokeKeys(u.role())
	case n < 60:
		u.grantRole(u.user(), u.role())
	case n < 70:
		r := &pb.AuthUserRevokeRoleRequest{Name: u.user(), Role: pick(u.Rand, u.role(), "root")}
		unary[pb.AuthUserRevokeRoleResponse](w, pb.Auth_UserRevokeRole_FullMethodName, r)
	case n < 78:
		u.addRole(u.role())
	case n < 80:
		unary[pb.AuthRoleDeleteResponse](w, pb.Auth_RoleDelete_FullMethodName, &pb.AuthRoleDeleteRequest{Role: u.role()})
	case n < 86:
		u.changePassword(u.user())
	case n < 92:
		name := u.user()
		u.addUser(name, name != "root" && u.oneIn(5))
	case n < 94:
		r := &pb.AuthUserDeleteRequest{Name: u.user()}
		if unary[pb.AuthUserDeleteResponse](w, pb.Auth_UserDelete_FullMethodName, r)[etcd] != nil {
			delete(u.passwords, r.Name)
		}
	case n < 98:
		u.enable()
	default:
		unary[pb.AuthDisableResponse](w, pb.Auth_AuthDisable_FullMethodName, &pb.AuthDisableRequest{})
		u.put(u.putRequest())
		u.login("ann")
		u.readUsers()
		u.enable()
	}
}

func (u *users) readUsers() {
	w := u.twins
	switch u.IntN(5) {
	case 0:
		unary[pb.AuthUserGetResponse](w, pb.Auth_UserGet_FullMethodName, &pb.AuthUserGetRequest{Name: u.user()})
	case 1:
		u.permissions(u.role())
	case 2:
		unary[pb.AuthUserListResponse](w, pb.Auth_UserList_FullMethodName, &pb.AuthUserListRequest{})
	case 3:
		unary[pb.AuthRoleListResponse](w, pb.Auth_RoleList_FullMethodName, &pb.AuthRoleListRequest{})
	default:
		unary[pb.AuthStatusResponse](w, pb.Auth_AuthStatus_FullMethodName, &pb.AuthStatusRequest{})
	}
}

// createWatcher compares the first answer of a new stream.
func (u *users) createWatcher() {
	keys := u.rangeRequest()
	r := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: keys.Key, RangeEnd: keys.RangeEnd},
	}}
	answers := u.compare(pb.Watch_Watch_FullMethodName, r,
		func(ctx context.Context, conn *grpc.ClientConn, _ proto.Message) (proto.Message, error) {
			stream, err := pb.NewWatchClient(conn).Watch(ctx)
			if err != nil {
				return nil, err
			}
			_ = stream.Send(r) // Recv has its error
			return stream.Recv()
		})
	first, _ := answers[etcd].(*pb.WatchResponse)
	u.outcomes["watcher: "+first.GetCancelReason()]++
}

// otherCall compares whether a call succeeds whose answers differ anyway, or makes a compaction.
func (u *users) otherCall() {
	if u.oneIn(5) {
		r := &pb.CompactionRequest{Revision: u.someRevision()}
		unary[pb.CompactionResponse](u.twins, pb.KV_Compact_FullMethodName, r)
		return
	}
	type other struct {
		method  string
		request proto.Message
	}
	c := pick(u.Rand,
		other{pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{}},
		other{pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{}},
		other{pb.Maintenance_Defragment_FullMethodName, &pb.DefragmentRequest{}},
		other{pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}},
		other{lockpb.Lock_Unlock_FullMethodName, &lockpb.UnlockRequest{Key: u.key()}})
	u.compare(c.method, c.request,
		func(ctx context.Context, conn *grpc.ClientConn, r proto.Message) (proto.Message, error) {
			return &pb.StatusRequest{}, conn.Invoke(ctx, c.method, r, &pb.StatusRequest{})
		})
}
