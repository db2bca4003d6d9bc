"""Creates users and enables authentication through etcd's API."""
import etcd_api as api

PASSWORD = "pa55-w0rd"


def make_users(made, names):
    """From now on the harness is root."""
    one = made.members[0].api
    for name in ["root", *names]:
        one.UserAdd(api.AuthUserAddRequest(name=name, password=PASSWORD))
        one.RoleAdd(api.AuthRoleAddRequest(name=name))
        one.RoleGrantPermission(api.AuthRoleGrantPermissionRequest(name=name, perm={"permType": 2, "key": name.encode()}))
        one.UserGrantRole(api.AuthUserGrantRoleRequest(user=name, role=name))
    one.AuthEnable(api.AuthEnableRequest())
    made.metadata = [("token", one.Authenticate(api.AuthenticateRequest(name="root", password=PASSWORD)).token)]
