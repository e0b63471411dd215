/* Causes the traffic of an idle node and does nothing else, for `tests/labs/cost QCTL idle`.
 *
 *   floor DISK                             answers each command at the address DISK
 *   floor DISK COMMANDS DATAGRAMS PEER...  sends this many commands and datagrams a second
 *
 * A node wakes for each heartbeat, each datagram that arrives, and each response of the disk.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* The heartbeats a second are those of the profile `default`. */
enum { PORT = 47000, HEARTBEATS = 10, MESSAGE_BYTES = 64 };

static char message[MESSAGE_BYTES];

static long checked(long result, const char *what) {
    if (result < 0)
        err(1, "%s", what);
    return result;
}

static struct sockaddr_in endpoint(const char *address) {
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(PORT), .sin_addr.s_addr = inet_addr(address)};
}

static int bound(int type, const char *address) {
    struct sockaddr_in local = endpoint(address);
    int fd = checked(socket(AF_INET, type, 0), "socket");
    checked(bind(fd, &local, sizeof local), "bind");
    return fd;
}

static long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void serve(const char *address) {
    int listener = bound(SOCK_STREAM, address);
    checked(listen(listener, 8), "listen");
    for (;;) {
        int node = checked(accept(listener, NULL, NULL), "accept");
        if (checked(fork(), "fork") == 0) {
            while (read(node, message, sizeof message) > 0)
                checked(write(node, message, sizeof message), "respond");
            exit(0);
        }
        close(node);
    }
}

static void play(const char *array, double commands, double datagrams, char **peers, int count) {
    struct sockaddr_in target = endpoint(array);
    int udp = bound(SOCK_DGRAM, "0.0.0.0");
    int disk = checked(socket(AF_INET, SOCK_STREAM, 0), "socket");
    checked(connect(disk, &target, sizeof target), "connect");
    double commands_due = 0, datagrams_due = 0;
    for (long next_ms = now_ms(), sent = 0;;) {
        struct pollfd arrival = {.fd = udp, .events = POLLIN};
        long left_ms = next_ms - now_ms();
        if (left_ms > 0 && checked(poll(&arrival, 1, left_ms), "poll")) {
            checked(read(udp, message, sizeof message), "receive");
            continue;
        }
        next_ms += 1000 / HEARTBEATS;
        for (datagrams_due += datagrams / HEARTBEATS; datagrams_due >= 1; datagrams_due--) {
            struct sockaddr_in peer = endpoint(peers[sent++ % count]);
            checked(sendto(udp, message, sizeof message, 0, &peer, sizeof peer), "send");
        }
        for (commands_due += commands / HEARTBEATS; commands_due >= 1; commands_due--) {
            checked(write(disk, message, sizeof message), "command");
            checked(read(disk, message, sizeof message), "response");
        }
    }
}

int main(int argc, char **argv) {
    if (argc == 2)
        serve(argv[1]);
    if (argc > 4)
        play(argv[1], atof(argv[2]), atof(argv[3]), argv + 4, argc - 4);
    errx(2, "usage: floor DISK [COMMANDS DATAGRAMS PEER...]");
}
