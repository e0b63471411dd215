/* Preloaded into sanlock, this sends the I/O of its lease to an iSCSI disk, from user space as our
 * initiator does. The lockspace, below LEASE_OFFSET, stays in sanlock's file.
 *
 * Each command takes DELAY_US longer, and appends "START_NS END_NS BYTES" to COMMAND_LOG. sanlock
 * waits for each request on the thread that submitted it, so the work is done in io_submit. */
#include <errno.h>
#include <fcntl.h>
#include <libaio.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <iscsi/iscsi.h>
#include <iscsi/scsi-lowlevel.h>

enum { BLOCK = 512 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct iscsi_context *session;
static int lun, command_log;
static __thread struct io_event completed;

static long long now_ns(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

static void log_in(void)
{
    command_log = open(getenv("COMMAND_LOG"), O_WRONLY | O_APPEND | O_CREAT, 0600);
    session = iscsi_create_context(getenv("INITIATOR"));
    struct iscsi_url *url = session ? iscsi_parse_full_url(session, getenv("DISK_URL")) : NULL;
    if (!url || command_log < 0)
        abort();
    lun = url->lun;
    iscsi_set_session_type(session, ISCSI_SESSION_NORMAL);
    iscsi_set_header_digest(session, ISCSI_HEADER_DIGEST_NONE);
    iscsi_set_noautoreconnect(session, 1);
    if (iscsi_full_connect_sync(session, url->portal, lun) != 0)
        abort();
}

static long send_command(int is_read, void *data, size_t bytes, long long offset)
{
    struct scsi_iovec buffer = { data, bytes };
    int delay_us = atoi(getenv("DELAY_US"));
    pthread_mutex_lock(&lock);
    if (!session)
        log_in();
    long long began = now_ns();
    /* sanlock opens its disk with O_SYNC, which is FUA. */
    struct scsi_task *task = is_read
        ? iscsi_read10_iov_sync(session, lun, offset / BLOCK, bytes, BLOCK, 0, 0, 0, 0, 0, &buffer, 1)
        : iscsi_write10_sync(session, lun, offset / BLOCK, data, bytes, BLOCK, 0, 0, 1, 0, 0);
    if (delay_us)
        usleep(delay_us);
    dprintf(command_log, "%lld %lld %zu\n", began, now_ns(), bytes);
    long result = task && task->status == SCSI_STATUS_GOOD ? (long)bytes : -EIO;
    if (task)
        scsi_free_scsi_task(task);
    pthread_mutex_unlock(&lock);
    return result;
}

int io_submit(io_context_t context, long count, struct iocb *requests[])
{
    if (count != 1 || completed.obj)
        return -EINVAL;
    struct iocb *request = requests[0];
    struct io_iocb_common *io = &request->u.c;
    int is_read = request->aio_lio_opcode == IO_CMD_PREAD;
    completed = (struct io_event){ .data = request->data, .obj = request };
    if (io->offset >= atoll(getenv("LEASE_OFFSET")))
        completed.res = send_command(is_read, io->buf, io->nbytes, io->offset);
    else if (is_read)
        completed.res = pread(request->aio_fildes, io->buf, io->nbytes, io->offset);
    else
        completed.res = pwrite(request->aio_fildes, io->buf, io->nbytes, io->offset);
    return 1;
}

int io_getevents(io_context_t context, long least, long most, struct io_event *events, struct timespec *timeout)
{
    if (!completed.obj)
        return 0;
    events[0] = completed;
    completed.obj = NULL;
    return 1;
}
