/* The three system calls of each request on Linux: epoll_wait, recv and send. Only a compiled build has this module.
 *
 * A server that wakes for one request finds the processor's caches cold, so its cost follows the amount of code that it
 * touches. The methods of Python parse keywords, convert timeouts, allocate large buffers and each release the GIL.
 *
 *     Poller   a Poller of host/sockets.py
 *     Socket   a socket.SocketType whose recv() and send() never block, and take no flags
 */
#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <errno.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define EVENTS_MAX 1024
#define WAIT_MAX_MS 2000000000
#define BUFFER_BYTES (16 * 1024)

static PyObject *os_error(void) { return PyErr_SetFromErrno(PyExc_OSError); }

/* Both types begin like this. The import checks that for socket.SocketType. A closed object has the descriptor -1. */
typedef struct {
    PyObject_HEAD
    int fd;
} Descriptor;

static int fd_of(PyObject *self) { return ((Descriptor *)self)->fd; }

static PyObject *socket_recv(PyObject *self, PyObject *argument) {
    /* The GIL guards it. */
    static char buffer[BUFFER_BYTES];
    Py_ssize_t size = PyLong_AsSsize_t(argument);
    if (size < 0) return PyErr_Occurred() ? NULL : PyErr_Format(PyExc_ValueError, "negative size in recv");
    if (size <= BUFFER_BYTES) {
        ssize_t count = recv(fd_of(self), buffer, size, MSG_DONTWAIT);
        return count < 0 ? os_error() : PyBytes_FromStringAndSize(buffer, count);
    }
    PyObject *data = PyBytes_FromStringAndSize(NULL, size);
    if (data == NULL) return NULL;
    ssize_t count = recv(fd_of(self), PyBytes_AS_STRING(data), size, MSG_DONTWAIT);
    if (count < 0) {
        os_error();
        Py_DECREF(data);
        return NULL;
    }
    return _PyBytes_Resize(&data, count) < 0 ? NULL : data;
}

static PyObject *socket_send(PyObject *self, PyObject *data) {
    if (!PyBytes_Check(data)) return PyErr_Format(PyExc_TypeError, "send takes bytes");
    ssize_t count = send(fd_of(self), PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data), MSG_DONTWAIT | MSG_NOSIGNAL);
    return count < 0 ? os_error() : PyLong_FromSsize_t(count);
}

static PyObject *poller_new(PyTypeObject *type, PyObject *arguments, PyObject *keywords) {
    Descriptor *self = (Descriptor *)type->tp_alloc(type, 0);
    if (self != NULL && (self->fd = epoll_create1(EPOLL_CLOEXEC)) < 0) {
        os_error();
        Py_CLEAR(self);
    }
    return (PyObject *)self;
}

static void close_poller(PyObject *self) {
    if (fd_of(self) >= 0) close(fd_of(self));
    ((Descriptor *)self)->fd = -1;
}

static void poller_dealloc(PyObject *self) {
    PyTypeObject *type = Py_TYPE(self);
    close_poller(self);
    type->tp_free(self);
    Py_DECREF(type);
}

static PyObject *poller_close(PyObject *self, PyObject *unused) {
    close_poller(self);
    Py_RETURN_NONE;
}

static PyObject *poller_fileno(PyObject *self, PyObject *unused) { return PyLong_FromLong(fd_of(self)); }

static PyObject *control(PyObject *self, int operation, const char *format, PyObject *arguments) {
    int fd;
    unsigned int events = 0;
    if (!PyArg_ParseTuple(arguments, format, &fd, &events)) return NULL;
    struct epoll_event event = {.events = events, .data.fd = fd};
    if (epoll_ctl(fd_of(self), operation, fd, &event) < 0) return os_error();
    Py_RETURN_NONE;
}

static PyObject *poller_register(PyObject *self, PyObject *both) { return control(self, EPOLL_CTL_ADD, "iI", both); }

static PyObject *poller_modify(PyObject *self, PyObject *both) { return control(self, EPOLL_CTL_MOD, "iI", both); }

static PyObject *poller_unregister(PyObject *self, PyObject *fd) { return control(self, EPOLL_CTL_DEL, "i", fd); }

static double monotonic_s(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

/* Rounds up, so that a wait does not end before its time. */
static int to_ms(double seconds) {
    double exact_ms = seconds * 1000;
    if (!(exact_ms > 0)) return 0;
    if (exact_ms >= WAIT_MAX_MS) return WAIT_MAX_MS;
    return (int)exact_ms + ((int)exact_ms < exact_ms);
}

static PyObject *event_list(const struct epoll_event *events, int count) {
    PyObject *list = PyList_New(count);
    for (int index = 0; list != NULL && index < count; index++) {
        PyObject *fd = PyLong_FromLong(events[index].data.fd), *mask = PyLong_FromLong(events[index].events);
        PyObject *pair = fd != NULL && mask != NULL ? PyTuple_New(2) : NULL;
        if (pair == NULL) {
            Py_XDECREF(fd);
            Py_XDECREF(mask);
            Py_CLEAR(list);
        } else {
            PyTuple_SET_ITEM(pair, 0, fd);
            PyTuple_SET_ITEM(pair, 1, mask);
            PyList_SET_ITEM(list, index, pair);
        }
    }
    return list;
}

static PyObject *poller_poll(PyObject *self, PyObject *argument) {
    struct epoll_event events[EVENTS_MAX];
    double timeout_s = PyFloat_AsDouble(argument);
    if (timeout_s < 0) return PyErr_Occurred() ? NULL : PyErr_Format(PyExc_ValueError, "negative timeout");
    double end_s = timeout_s > 0 ? monotonic_s() + timeout_s : 0;
    for (;;) {
        int fd = fd_of(self), count;
        /* Also without a timeout: compiled code gives other threads no other turn. */
        Py_BEGIN_ALLOW_THREADS
        count = epoll_wait(fd, events, EVENTS_MAX, to_ms(timeout_s));
        Py_END_ALLOW_THREADS
        if (count >= 0) return event_list(events, count);
        if (errno != EINTR) return os_error();
        if (PyErr_CheckSignals() < 0) return NULL;
        timeout_s = end_s - monotonic_s();
    }
}

static PyMethodDef socket_methods[] = {{"recv", socket_recv, METH_O}, {"send", socket_send, METH_O}, {NULL}};
static PyType_Slot socket_slots[] = {{Py_tp_methods, socket_methods}, {0}};
static PyType_Spec socket_spec = {"trivet_wire.process.quick_io.Socket", 0, 0, Py_TPFLAGS_DEFAULT, socket_slots};

static PyMethodDef poller_methods[] = {
    {"register", poller_register, METH_VARARGS},
    {"modify", poller_modify, METH_VARARGS},
    {"unregister", poller_unregister, METH_VARARGS},
    {"poll", poller_poll, METH_O},
    {"fileno", poller_fileno, METH_NOARGS},
    {"close", poller_close, METH_NOARGS},
    {NULL},
};
static PyType_Slot poller_slots[] = {
    {Py_tp_new, poller_new}, {Py_tp_dealloc, poller_dealloc}, {Py_tp_methods, poller_methods}, {0},
};
static PyType_Spec poller_spec = {
    "trivet_wire.process.quick_io.Poller", sizeof(Descriptor), 0, Py_TPFLAGS_DEFAULT, poller_slots,
};

/* Returns socket.SocketType. Raises ImportError if its objects do not begin like a Descriptor. */
static PyObject *socket_base(void) {
    PyObject *module = PyImport_ImportModule("socket");
    PyObject *base = module == NULL ? NULL : PyObject_GetAttrString(module, "SocketType");
    PyObject *probe = base == NULL ? NULL : PyObject_CallFunction(base, "i", AF_UNIX);
    int is_known = probe != NULL && PyObject_AsFileDescriptor(probe) == fd_of(probe);
    PyObject *closed = probe == NULL ? NULL : PyObject_CallMethod(probe, "close", NULL);
    if (closed == NULL || !is_known || fd_of(probe) != -1) {
        PyErr_SetString(PyExc_ImportError, "cannot find the descriptor in a socket of this Python");
        Py_CLEAR(base);
    }
    Py_XDECREF(closed);
    Py_XDECREF(probe);
    Py_XDECREF(module);
    return base;
}

static int add_type(PyObject *module, PyType_Spec *spec, PyObject *base) {
    PyObject *type = PyType_FromSpecWithBases(spec, base);
    int result = type == NULL ? -1 : PyModule_AddType(module, (PyTypeObject *)type);
    Py_XDECREF(type);
    return result;
}

static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, "trivet_wire.process.quick_io", NULL, -1};

PyMODINIT_FUNC PyInit_quick_io(void) {
    PyObject *base = socket_base();
    PyObject *module = base == NULL ? NULL : PyModule_Create(&definition);
    if (module != NULL && (add_type(module, &socket_spec, base) < 0 || add_type(module, &poller_spec, NULL) < 0)) {
        Py_CLEAR(module);
    }
    Py_XDECREF(base);
    return module;
}
