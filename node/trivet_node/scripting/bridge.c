/* The way into a script and out of it, without lupa: run(), the functions of `redis` that need the server, and the hook
   that interrupts.

   They do the same as interface.run() in sandbox.lua and as RedisApi in api.py, several times faster: arguments and replies
   need no conversion by lupa. This file is only compiled together with the other compiled modules. */

#define PY_SSIZE_T_CLEAN
#include <Python.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "library.h"

/* Short texts that have lately passed between Python and Lua, by the address that they have in Lua. Scripts pass on their
   keys, and use the same commands again. An object that is used again keeps its hash, and the database knows its row. */
#define RECENT_COUNT 64
#define RECENT_MAX_BYTES 128
/* The second row has the names of commands, so that keys do not displace them. */
static PyObject *recent[2][RECENT_COUNT];

/* The functions that the next call of open_bridge() connects, and the state that has called open_bridge() last. */
static _Thread_local PyObject *next_run, *next_serve;
static _Thread_local lua_State *opened_state;

static PyObject **recent_place(const char *lua_text, int is_command)
{
    return &recent[is_command][((size_t)lua_text >> 4) % RECENT_COUNT];
}

static PyObject *text_argument(const char *text, size_t size, int is_command)
{
    if (size > RECENT_MAX_BYTES)
        return PyBytes_FromStringAndSize(text, size);
    PyObject **place = recent_place(text, is_command), *known = *place;
    if (known != NULL && (size_t)PyBytes_GET_SIZE(known) == size && memcmp(PyBytes_AS_STRING(known), text, size) == 0)
        return Py_NewRef(known);
    PyObject *created = PyBytes_FromStringAndSize(text, size);
    if (created != NULL)
        Py_XSETREF(*place, Py_NewRef(created));
    return created;
}

static PyObject *number_argument(double number)
{
    char text[40], *end = text + sizeof text;
    if (fabs(number) < 1e17 && (double)(long long)number == number && (number != 0 || !signbit(number))) {
        char *start = write_integer(end, (long long)number);
        return PyBytes_FromStringAndSize(start, end - start);
    }
    /* C prints the NaN that arithmetic produces as `-nan`. */
    int size = isnan(number) ? snprintf(text, sizeof text, "-nan") : snprintf(text, sizeof text, "%.17g", number);
    return PyBytes_FromStringAndSize(text, size);
}

/* For each small number of arguments, a list of so many None that nobody else has. */
#define SPARE_COUNT 8
static PyObject *spare_lists[SPARE_COUNT];

static PyObject *take_list(int count)
{
    if (count >= SPARE_COUNT || spare_lists[count] == NULL)
        return PyList_New(count);
    PyObject *list = spare_lists[count];
    spare_lists[count] = NULL;
    return list;
}

/* Gives up the result of arguments_of(). */
static void release_arguments(PyObject *words)
{
    if (words == NULL || words == Py_None || Py_REFCNT(words) > 1 || PyList_GET_SIZE(words) >= SPARE_COUNT) {
        Py_XDECREF(words);
        return;
    }
    for (Py_ssize_t i = 0; i < PyList_GET_SIZE(words); i++)
        Py_SETREF(PyList_GET_ITEM(words, i), Py_NewRef(Py_None));
    Py_XSETREF(spare_lists[PyList_GET_SIZE(words)], words);
}

/* Returns the arguments as a list of bytes, or None if one is neither a string nor a number. */
static PyObject *arguments_of(lua_State *L)
{
    int count = lua_gettop(L);
    PyObject *words = take_list(count);
    for (int i = 0; words != NULL && i < count; i++) {
        int type = lua_type(L, i + 1);
        PyObject *word;
        if (type == LUA_TSTRING) {
            size_t size;
            const char *text = lua_tolstring(L, i + 1, &size);
            word = text_argument(text, size, i == 0);
        } else if (type == LUA_TNUMBER) {
            word = number_argument(lua_tonumber(L, i + 1));
        } else {
            Py_DECREF(words);
            Py_RETURN_NONE;
        }
        if (word == NULL)
            Py_CLEAR(words);
        else
            Py_XSETREF(PyList_GET_ITEM(words, i), word);
    }
    return words;
}

static void push_error(lua_State *L, const char *text, size_t size, int is_counted)
{
    push_tagged(L, "err", text, size);
    if (is_counted) {
        lua_pushboolean(L, 1);
        lua_setfield(L, -2, "ignore_error_stats_update");
    }
}

/* Returns the integer in front of a line end. This is several times faster than strtoll(). */
static long long integer_at(const char *at)
{
    int is_negative = *at == '-';
    unsigned long long value = 0;
    for (at += is_negative; *at != '\r'; at++)
        value = value * 10 + (unsigned long long)(*at - '0');
    return (long long)(is_negative ? -value : value);
}

static const char *push_value(lua_State *L, const char *at, const char *end);

static const char *push_elements(lua_State *L, const char *at, const char *end, char kind, long count)
{
    lua_createtable(L, kind == '*' ? (int)count : 0, 0);
    for (long i = 1; i <= count; i++) {
        at = push_value(L, at, end);
        if (kind == '*') {
            lua_rawseti(L, -2, (int)i);
            continue;
        }
        int has_key = lua_type(L, -1) != 0;
        if (kind == '%')
            at = push_value(L, at, end);
        else
            lua_pushboolean(L, 1);
        if (has_key)
            lua_rawset(L, -3);
        else
            lua_settop(L, -3);
    }
    return at;
}

/* Pushes the Lua value of the encoded reply at `at`. Returns where the next one begins, at most `end`. replies.py lists
   the conversions. */
static const char *push_value(lua_State *L, const char *at, const char *end)
{
    char kind = *at++;
    size_t size = (const char *)memchr(at, '\r', end - at) - at;
    const char *next = at + size + 2;
    long number;
    lua_checkstack(L, 8);
    switch (kind) {
    case '$':
        number = (long)integer_at(at);
        if (number < 0) {
            lua_pushboolean(L, 0);
            return next;
        }
        lua_pushlstring(L, next, number);
        return next + number + 2;
    case ':':
        lua_pushnumber(L, (double)integer_at(at));
        return next;
    case '+':
        push_tagged(L, "ok", at, size);
        return next;
    case '*':
        number = (long)integer_at(at);
        if (number < 0) {
            lua_pushboolean(L, 0);
            return next;
        }
        return push_elements(L, next, end, kind, number);
    case '%':
    case '~':
        lua_createtable(L, 0, 1);
        next = push_elements(L, next, end, kind, (long)integer_at(at));
        lua_setfield(L, -2, kind == '%' ? "map" : "set");
        return next;
    case '-':
        push_error(L, at, size, 1);
        return next;
    case '=':
        number = (long)integer_at(at);
        lua_createtable(L, 0, 1);
        lua_createtable(L, 0, 0);
        lua_pushlstring(L, next + 4, number - 4);
        lua_setfield(L, -2, "string");
        lua_pushlstring(L, next, 3);
        lua_setfield(L, -2, "format");
        lua_setfield(L, -2, "verbatim_string");
        return next + number + 2;
    case ',':
        lua_createtable(L, 0, 1);
        lua_pushnumber(L, strtod(at, NULL));
        lua_setfield(L, -2, "double");
        return next;
    case '#':
        lua_pushboolean(L, *at == 't');
        return next;
    default:
        lua_pushnil(L);
        return next;
    }
}

/* The largest number of instructions after which the clock is read again. */
#define INSTRUCTIONS_MAX 128

/* A clock with steps of some milliseconds is read several times faster than an exact one. */
#ifdef CLOCK_MONOTONIC_COARSE
#define SCRIPT_CLOCK CLOCK_MONOTONIC_COARSE
#else
#define SCRIPT_CLOCK CLOCK_MONOTONIC
#endif

/* The time in milliseconds when a script was last interrupted, or -1 after interrupt_soon(). Its address is the key of the
   function for it in Lua's registry. */
static long long interrupted_ms;

static long long clock_ms(void)
{
    struct timespec now;
    clock_gettime(SCRIPT_CLOCK, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

/* Calls the function for interruptions if the clock has moved since its last call. Then the last instructions may have been
   slow, so the clock is read again after one instruction, and then after more and more. */
static void check_clock(lua_State *L, void *activation)
{
    (void)activation;
    long long now_ms = clock_ms();
    if (now_ms == interrupted_ms) {
        int count = lua_gethookcount(L);
        if (count < INSTRUCTIONS_MAX)
            lua_sethook(L, check_clock, LUA_MASKCOUNT, 2 * count);
        return;
    }
    interrupted_ms = now_ms;
    /* run_script() keeps Python's lock. Other threads get their turn here. */
    if (PyGILState_Check())
        PyEval_RestoreThread(PyEval_SaveThread());
    watch_thread(L);
    lua_pushlightuserdata(L, &interrupted_ms);
    lua_rawget(L, LUA_REGISTRYINDEX);
    lua_call(L, 0, 0);
}

void watch_thread(lua_State *thread)
{
    lua_sethook(thread, check_clock, LUA_MASKCOUNT, 1);
}

void interrupt_soon(void)
{
    interrupted_ms = -1;
}

int end_slow_call(lua_State *L)
{
    int is_due = clock_ms() != interrupted_ms && lua_gethook(L) == check_clock;
    if (is_due)
        watch_thread(L);
    return is_due;
}

static int call_slow(lua_State *L)
{
    int count = ((lua_CFunction)lua_touserdata(L, FIRST_UPVALUE))(L);
    end_slow_call(L);
    return count;
}

/* Returns a function that does the same as the C function in the argument, and lets the hook run right after it if it took
   long. The C function must have no upvalues. */
static int interruptible_after(lua_State *L)
{
    lua_pushlightuserdata(L, (void *)lua_tocfunction(L, 1));
    lua_pushcclosure(L, call_slow, 1);
    return 1;
}

static int call_unpack(lua_State *L)
{
    if (lua_gettop(L) > 1 && lua_type(L, 1) == LUA_TTABLE) {
        int first = (int)luaL_optinteger(L, 2, 1);
        int last = lua_type(L, 3) <= LUA_TNIL ? (int)lua_objlen(L, 1) : (int)luaL_optinteger(L, 3, 0);
        if ((long long)last - first > LUAI_MAXCSTACK)
            return luaL_error(L, "too many results to unpack");
    }
    return ((lua_CFunction)lua_touserdata(L, FIRST_UPVALUE))(L);
}

/* Returns Lua's unpack(), which is the argument, with the check of guards.lua. */
static int checked_unpack(lua_State *L)
{
    lua_pushlightuserdata(L, (void *)lua_tocfunction(L, 1));
    lua_pushcclosure(L, call_unpack, 1);
    return 1;
}

/* Interrupts the running coroutine again and again, to call the function in the argument. */
static int watch(lua_State *L)
{
    lua_pushlightuserdata(L, &interrupted_ms);
    lua_pushvalue(L, 1);
    lua_rawset(L, LUA_REGISTRYINDEX);
    watch_thread(L);
    return 0;
}

/* The latest reply. It is kept here because a function that pushes a value does not return if Lua lacks memory. */
static _Thread_local PyObject *held_reply;
#define HELD_MAX_BYTES 16384

/* The services of RedisApi.serve() in api.py. A command goes to RedisApi.run(). */
enum { COMMAND, LOG, SET_PROTOCOL, SET_PROPAGATION, MAY_RUN };

static PyObject *ask_python(PyObject *function, int service, int number, PyObject *words)
{
    if (service == COMMAND)
        return PyObject_CallOneArg(function, words);
    /* Python has the objects of such small numbers from its start. */
    PyObject *arguments[] = {PyLong_FromLong(service), PyLong_FromLong(number), words};
    PyObject *reply = PyObject_Vectorcall(function, arguments, 3, NULL);
    Py_DECREF(arguments[0]);
    Py_DECREF(arguments[1]);
    return reply;
}

/* Passes the arguments to a service, and pushes its reply unless that is empty. Returns whether it is an error.

   Lua must not raise an error between PyGILState_Ensure() and PyGILState_Release(). */
static int run(lua_State *L, int service, int number)
{
    static const char internal[] = "!ERR internal error, see the log of the server\r\n";
    PyGILState_STATE lock = PyGILState_Ensure();
    PyObject *words = arguments_of(L);
    PyObject *reply = words == NULL ? NULL : ask_python(lua_touserdata(L, FIRST_UPVALUE), service, number, words);
    if (reply == NULL)
        PyErr_WriteUnraisable(NULL);
    const char *data = reply == NULL ? internal : PyBytes_AS_STRING(reply);
    size_t size = reply == NULL ? sizeof internal - 1 : (size_t)PyBytes_GET_SIZE(reply);
    Py_XSETREF(held_reply, reply);
    release_arguments(words);
    PyGILState_Release(lock);

    /* With many arguments, the stack could not grow for a nested reply. */
    lua_settop(L, 0);
    int is_error = *data == '-' || *data == '!';
    if (is_error)
        push_error(L, data + 1, size - 3, *data == '-');
    else if (size != 0)
        push_value(L, data, data + size);
    if (size > HELD_MAX_BYTES) {
        lock = PyGILState_Ensure();
        Py_CLEAR(held_reply);
        PyGILState_Release(lock);
    }
    end_slow_call(L);
    return is_error;
}

static int call(lua_State *L)
{
    return run(L, COMMAND, 0) ? lua_error(L) : 1;
}

static int pcall(lua_State *L)
{
    run(L, COMMAND, 0);
    return 1;
}

static int serve(lua_State *L, int service, int number)
{
    return run(L, service, number) ? lua_error(L) : lua_gettop(L);
}

static int raise_error(lua_State *L, const char *text)
{
    push_error(L, text, strlen(text), 0);
    return lua_error(L);
}

/* The highest level that the log of the running script has refused, and the function of Python that has said so. */
static _Thread_local struct {
    void *callee;
    int64_t level;
} unlogged;

static int write_log(lua_State *L)
{
    int count = lua_gettop(L), kept = 0;
    if (count < 2)
        return raise_error(L, "ERR redis.log() requires two arguments or more.");
    if (!lua_isnumber(L, 1))
        return raise_error(L, "ERR First argument must be a number (log level).");
    int64_t level = truncated(lua_tonumber(L, 1));
    if (level < 0 || level > 3)
        return raise_error(L, "ERR Invalid debug level.");
    void *callee = lua_touserdata(L, FIRST_UPVALUE);
    if (unlogged.callee == callee && level <= unlogged.level)
        return 0;
    /* This turns numbers into strings, and leaves out other values. */
    for (int i = 2; i <= count; i++) {
        if (lua_tolstring(L, i, NULL) != NULL) {
            lua_pushvalue(L, i);
            lua_replace(L, ++kept);
        }
    }
    lua_settop(L, kept);
    if (serve(L, LOG, (int)level) != 0) {
        unlogged.callee = callee;
        unlogged.level = level;
    }
    return 0;
}

/* Pops the only argument, and returns it as an integer, or 0 if it is no number. */
static int64_t pop_setting(lua_State *L, const char *wrong_count)
{
    if (lua_gettop(L) != 1)
        raise_error(L, wrong_count);
    int64_t value = truncated(lua_tonumber(L, 1));
    lua_settop(L, 0);
    return value;
}

static int set_protocol(lua_State *L)
{
    int64_t protocol = pop_setting(L, "ERR redis.setresp() requires one argument.");
    if (protocol != 2 && protocol != 3)
        return raise_error(L, "ERR RESP version must be 2 or 3.");
    return serve(L, SET_PROTOCOL, (int)protocol);
}

static int set_propagation(lua_State *L)
{
    int64_t targets = pop_setting(L, "ERR redis.set_repl() requires two arguments.");
    if (targets < 0 || targets > 3)
        return raise_error(L, "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    return serve(L, SET_PROPAGATION, (int)targets);
}

static int may_run(lua_State *L)
{
    return serve(L, MAY_RUN, 0);
}

/* Results up to this size and depth are encoded here. The depth fits the stack that every C function has. */
#define RESULT_MAX_BYTES 16384
#define RESULT_MAX_DEPTH 4

/* One call of run_script(). */
typedef struct {
    double body;
    int is_function;
    /* The request, and where its keys and its other arguments begin. */
    PyObject *arguments;
    Py_ssize_t first_key, first_argument;
    PyObject *constant_reply;
    /* The encoded result; `size` is 0 if Lua keeps the outcome. */
    size_t size;
    char result[RESULT_MAX_BYTES];
} Run;

/* The functions that add to a result return 0 if it is left to replies.lua. They allocate nothing in Lua. */
static int add_text(Run *run, const char *text, size_t size)
{
    if (size > RESULT_MAX_BYTES - run->size)
        return 0;
    memcpy(run->result + run->size, text, size);
    run->size += size;
    return 1;
}

static int add_line(Run *run, char kind, long long number)
{
    char text[24], *end = text + sizeof text;
    memcpy(end - 2, "\r\n", 2);
    char *start = write_integer(end - 2, number);
    *--start = kind;
    return add_text(run, start, end - start);
}

static int add_constant(Run *run, PyObject *constant)
{
    PyObject *reply = PyObject_CallOneArg(run->constant_reply, constant);
    if (reply == NULL) {
        PyErr_WriteUnraisable(NULL);
        return 0;
    }
    int is_added = add_text(run, PyBytes_AS_STRING(reply), PyBytes_GET_SIZE(reply));
    Py_DECREF(reply);
    return is_added;
}

/* Adds a table {ok=text} whose text needs no change. The stack has the table, its first key and the value. */
static int add_status(lua_State *L, Run *run)
{
    size_t size;
    const char *text = lua_tolstring(L, -2, &size);
    if (size != 2 || memcmp(text, "ok", 2) != 0 || lua_type(L, -1) != LUA_TSTRING)
        return 0;
    text = lua_tolstring(L, -1, &size);
    if (strcspn(text, "\r\n") != size || !add_text(run, "+", 1) || !add_text(run, text, size))
        return 0;
    lua_settop(L, -2);
    return !lua_next(L, -2) && add_text(run, "\r\n", 2);
}

static int add_value(lua_State *L, Run *run, int depth);

/* Adds a status, or a table that has the keys 1 to n and no others. */
static int add_table(lua_State *L, Run *run, int depth)
{
    if (depth > RESULT_MAX_DEPTH || lua_getmetatable(L, -1))
        return 0;
    size_t length = lua_objlen(L, -1), count = 0;
    lua_pushnil(L);
    int has_more = lua_next(L, -2);
    if (has_more && lua_type(L, -2) == LUA_TSTRING)
        return add_status(L, run);
    if (!add_line(run, '*', (long long)length))
        return 0;
    for (; has_more; has_more = lua_next(L, -2)) {
        if (lua_type(L, -2) != LUA_TNUMBER || lua_tonumber(L, -2) != (double)++count || !add_value(L, run, depth))
            return 0;
        lua_settop(L, -2);
    }
    return count == length;
}

/* Adds the value on top of the stack. If that fails, more values may be left on the stack. */
static int add_value(lua_State *L, Run *run, int depth)
{
    size_t size;
    const char *text;
    double number;
    switch (lua_type(L, -1)) {
    case LUA_TNUMBER:
        number = lua_tonumber(L, -1);
        return fabs(number) < 9e18 && add_line(run, ':', (long long)number);
    case LUA_TSTRING:
        text = lua_tolstring(L, -1, &size);
        return add_line(run, '$', (long long)size) && add_text(run, text, size) && add_text(run, "\r\n", 2);
    case LUA_TTABLE:
        return add_table(L, run, depth + 1);
    case LUA_TBOOLEAN:
        return add_constant(run, lua_toboolean(L, -1) ? Py_True : Py_False);
    default:
        return add_constant(run, Py_None);
    }
}

/* Stores the arguments from `start` to before `stop` in the table on top of the stack. */
static void store_arguments(lua_State *L, PyObject *arguments, Py_ssize_t start, Py_ssize_t stop)
{
    for (Py_ssize_t i = start; i < stop; i++) {
        PyObject *word = PyList_GET_ITEM(arguments, i);
        lua_pushlstring(L, PyBytes_AS_STRING(word), PyBytes_GET_SIZE(word));
        if (i < RECENT_COUNT / 4 && PyBytes_GET_SIZE(word) <= RECENT_MAX_BYTES) {
            PyObject **place = recent_place(lua_tolstring(L, -1, NULL), 0);
            Py_XSETREF(*place, Py_NewRef(word));
        }
        lua_rawseti(L, -2, (int)(i - start + 1));
    }
}

/* The upvalues of run_protected(): the arguments of attach() in sandbox.lua. */
enum { GLOBALS, KEYS_NAME, ARGV_NAME, HOST, RUNNING_NAME, KILLED_NAME, BODIES, FAIL, AID_COLLECTOR, KEEP_OUTCOME, UPVALUE_COUNT };

static void set_field(lua_State *L, int table, int name, int index)
{
    lua_pushvalue(L, UPVALUE(name));
    lua_pushvalue(L, index);
    lua_rawset(L, UPVALUE(table));
}

/* Returns whether the value on top of the stack is a table without a metatable that has just the keys 1 to `length`. */
static int is_list_of(lua_State *L, Py_ssize_t length)
{
    int top = lua_gettop(L);
    if (lua_type(L, top) != LUA_TTABLE || lua_getmetatable(L, top)) {
        lua_settop(L, top);
        return 0;
    }
    Py_ssize_t count = 0;
    for (lua_pushnil(L); lua_next(L, top); lua_settop(L, -2)) {
        if (++count > length || lua_type(L, -2) != LUA_TNUMBER || lua_tonumber(L, -2) != (double)count) {
            lua_settop(L, top);
            return 0;
        }
    }
    return count == length;
}

/* Sets the global KEYS or ARGV. To allocate and collect two tables takes about 5% of the time of a short script. So the
   table of the last run is overwritten if it has the right shape. Scripts, unlike functions, cannot keep a table. */
static void set_arguments(lua_State *L, int name, PyObject *arguments, Py_ssize_t start, Py_ssize_t stop, int may_reuse)
{
    int top = lua_gettop(L);
    lua_pushvalue(L, UPVALUE(name));
    lua_rawget(L, UPVALUE(GLOBALS));
    if (!may_reuse || !is_list_of(L, stop - start)) {
        lua_createtable(L, (int)(stop - start), 0);
        set_field(L, GLOBALS, name, top + 2);
    }
    store_arguments(L, arguments, start, stop);
    lua_settop(L, top);
}

static int is_killed(lua_State *L)
{
    lua_pushvalue(L, UPVALUE(KILLED_NAME));
    lua_rawget(L, UPVALUE(HOST));
    return lua_toboolean(L, -1);
}

/* COLLECT_EVERY of sandbox.lua. After so many runs, KEYS and ARGV are also new tables in any case, because a script may
   have left empty room in them. */
#define COLLECT_EVERY 50

/* The Lua function that carries out the Run in its argument. */
static int run_protected(lua_State *L)
{
    enum { HANDLER = 2, BODY, RESULT = BODY };
    Run *run = lua_touserdata(L, 1);
    static unsigned runs[2];
    int is_due = ++runs[run->is_function] % COLLECT_EVERY == 0;
    Py_ssize_t count = PyList_GET_SIZE(run->arguments);
    unlogged.callee = NULL;
    lua_pushvalue(L, UPVALUE(FAIL));
    lua_pushnumber(L, run->body);
    lua_rawget(L, UPVALUE(BODIES));
    if (run->is_function) {
        lua_createtable(L, (int)(run->first_argument - run->first_key), 0);
        store_arguments(L, run->arguments, run->first_key, run->first_argument);
        lua_createtable(L, (int)(count - run->first_argument), 0);
        store_arguments(L, run->arguments, run->first_argument, count);
    } else {
        set_arguments(L, KEYS_NAME, run->arguments, run->first_key, run->first_argument, !is_due);
        set_arguments(L, ARGV_NAME, run->arguments, run->first_argument, count, !is_due);
    }
    set_field(L, HOST, RUNNING_NAME, BODY);
    int is_ok = lua_pcall(L, run->is_function ? 2 : 0, 1, HANDLER) == 0;
    if (is_ok && add_value(L, run, 0) && !is_killed(L)) {
        /* The same as finish() of sandbox.lua. is_killed() has left `false` on the stack. */
        set_field(L, HOST, RUNNING_NAME, lua_gettop(L));
        if (is_due) {
            lua_pushvalue(L, UPVALUE(AID_COLLECTOR));
            lua_call(L, 0, 0);
        }
        return 0;
    }
    run->size = 0;
    lua_settop(L, RESULT);
    lua_pushvalue(L, UPVALUE(KEEP_OUTCOME));
    lua_pushboolean(L, is_ok);
    lua_pushvalue(L, RESULT);
    lua_call(L, 2, 0);
    return 0;
}

/* Its address is the key of run_protected() in Lua's registry. */
static char run_key;

static int attach(lua_State *L)
{
    lua_pushcclosure(L, run_protected, UPVALUE_COUNT);
    lua_pushlightuserdata(L, &run_key);
    lua_pushvalue(L, 1);
    lua_rawset(L, LUA_REGISTRYINDEX);
    return 0;
}

/* Stores a function that calls the Python function `callee` in the table on top of the stack. */
static void add_caller(lua_State *L, const char *name, lua_CFunction body, PyObject *callee)
{
    lua_pushlightuserdata(L, callee);
    lua_pushcclosure(L, body, 1);
    lua_setfield(L, -2, name);
}

/* A Lua function that returns a table with functions of `redis` for one Lua state, watch(), interruptible_after(),
   checked_unpack() and attach(). */
__attribute__((visibility("default"))) int open_bridge(lua_State *L)
{
    opened_state = L;
    lua_createtable(L, 0, 0);
    add_caller(L, "call", call, next_run);
    add_caller(L, "pcall", pcall, next_run);
    add_caller(L, "log", write_log, next_serve);
    add_caller(L, "setresp", set_protocol, next_serve);
    add_caller(L, "set_repl", set_propagation, next_serve);
    add_caller(L, "acl_check_cmd", may_run, next_serve);
    lua_pushcclosure(L, watch, 0);
    lua_pushcclosure(L, interruptible_after, 0);
    lua_pushcclosure(L, checked_unpack, 0);
    lua_pushcclosure(L, attach, 0);
    return 5;
}

static PyObject *connect_next(PyObject *module, PyObject *given)
{
    if (!PyArg_UnpackTuple(given, "connect_next", 2, 2, &next_run, &next_serve))
        return NULL;
    Py_RETURN_NONE;
}

static PyObject *last_state(PyObject *module, PyObject *unused)
{
    return PyCapsule_New(opened_state, NULL, NULL);
}

static PyObject *run_script(PyObject *module, PyObject *const *given, Py_ssize_t count)
{
    if (count != 7 || !PyList_Check(given[3]))
        return PyErr_Format(PyExc_TypeError, "the arguments differ from those in bridge.pyi");
    lua_State *L = PyCapsule_GetPointer(given[0], NULL);
    Run run;
    run.body = (double)PyLong_AsSsize_t(given[1]);
    run.is_function = given[2] == Py_True;
    run.arguments = given[3];
    run.first_key = PyLong_AsSsize_t(given[4]);
    run.first_argument = PyLong_AsSsize_t(given[5]);
    run.constant_reply = given[6];
    run.size = 0;
    if (PyErr_Occurred())
        return NULL;
    if (run.first_key < 0 || run.first_key > run.first_argument || run.first_argument > PyList_GET_SIZE(run.arguments))
        return PyErr_Format(PyExc_ValueError, "the arguments do not have so many keys");
    lua_pushlightuserdata(L, &run_key);
    lua_rawget(L, LUA_REGISTRYINDEX);
    lua_pushlightuserdata(L, &run);
    int status = lua_pcall(L, 1, 0, 0);
    if (status == 0)
        return run.size == 0 ? Py_NewRef(Py_None) : PyBytes_FromStringAndSize(run.result, run.size);
    if (status == LUA_ERRMEM)
        PyErr_NoMemory();
    else
        PyErr_SetString(PyExc_RuntimeError, lua_type(L, -1) == LUA_TSTRING ? lua_tolstring(L, -1, NULL) : "Lua failed");
    lua_settop(L, -2);
    return NULL;
}

/* bridge.pyi describes them. */
static PyMethodDef functions[] = {
    {"connect_next", connect_next, METH_VARARGS, NULL},
    {"last_state", last_state, METH_NOARGS, NULL},
    {"run_script", (PyCFunction)(void (*)(void))run_script, METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, "bridge", NULL, -1, functions, NULL, NULL, NULL, NULL};

PyMODINIT_FUNC PyInit_bridge(void)
{
    return PyModule_Create(&definition);
}
