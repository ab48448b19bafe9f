// Preloaded into Chromium. Chromium watches the host's addresses over netlink, and fails its pending requests with
// ERR_NETWORK_CHANGED whenever another test creates a bridge or a veth pair. Without netlink it assumes a stable network.
#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int socket(int domain, int type, int protocol) {
  if (domain != AF_NETLINK) return syscall(SYS_socket, domain, type, protocol);
  errno = EAFNOSUPPORT;
  return -1;
}
