/* Raises a stored counter once a second, on whichever host leads.
 *
 *   cc -o counter counter.c && qctl elect --create-log DISK -- ./counter
 */
#define _POSIX_C_SOURCE 200809L
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* qctl writes no spaces between tokens, and escapes the quotes within a text. */
static int is_event(const char *line, const char *name) {
    char field[64];
    snprintf(field, sizeof field, "\"event\":\"%s\"", name);
    return strstr(line, field) != NULL;
}

static unsigned long long number_after(const char *line, const char *field) {
    const char *found = strstr(line, field);
    return found ? strtoull(found + strlen(field), NULL, 10) : 0;
}

int main(void) {
    const char *descriptor = getenv("QCTL_ELECT_FD");
    FILE *lines = descriptor ? fdopen(atoi(descriptor), "r") : NULL;
    if (!lines) {
        fputs("run this program under `qctl elect`\n", stderr);
        return 1;
    }
    /* Without a buffer, poll sees every line that has not been read. */
    setvbuf(lines, NULL, _IONBF, 0);
    setvbuf(stdout, NULL, _IOLBF, 0);
    struct pollfd qctl = {.fd = fileno(lines), .events = POLLIN};
    unsigned long long term = 0, count = 0;
    char *line = NULL;
    size_t room = 0;

    dprintf(qctl.fd, "{\"op\":\"campaign\"}\n");
    for (;;) {
        /* A leader waits for qctl instead of sleeping, so that it sees `lost` at once. */
        if (poll(&qctl, 1, term ? 1000 : -1) == 0) {
            dprintf(qctl.fd, "{\"op\":\"get\",\"key\":\"count\"}\n");
        } else if (getline(&line, &room, lines) < 0) {
            return 1;
        } else if (is_event(line, "elected")) {
            term = number_after(line, "\"term\":");
        } else if (is_event(line, "ping")) {
            dprintf(qctl.fd, "{\"op\":\"pong\"}\n");
        } else if (is_event(line, "lost")) {
            /* Stop the leader's work first, and only then resign. */
            dprintf(qctl.fd, "{\"op\":\"resign\",\"term\":%llu}\n{\"op\":\"campaign\"}\n", term);
            term = 0;
        } else if (term && is_event(line, "value")) {
            count = number_after(line, "\"value\":\"") + 1;
            dprintf(qctl.fd,
                    "{\"op\":\"put\",\"key\":\"count\",\"value\":\"%llu\",\"if_revision\":%llu}\n",
                    count, number_after(line, "\"revision\":"));
        } else if (term && is_event(line, "written")) {
            printf("count %llu in term %llu\n", count, term);
        } else if (is_event(line, "error")) {
            fputs(line, stderr);
        }
    }
}
