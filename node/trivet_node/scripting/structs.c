/* The script library `struct`: the C form of structs.py, which describes the formats. */

#include <limits.h>

#include "library.h"

#define INTEGER_BYTES_MAX 32
#define DEFAULT_ALIGNMENT 8

/* A format that is being read. A zero byte ends it. */
typedef struct {
    lua_State *L;
    const char *at;
    int is_big_endian;
    size_t alignment, steps;
    /* The current option, and the size of its value: 0 if it varies, or if the option has no value. */
    char option;
    size_t size;
} Format;

static Format format_argument(lua_State *L)
{
    return (Format){.L = L, .at = luaL_checklstring(L, 1, NULL), .alignment = 1};
}

static int is_between(char letter, char first, char last)
{
    return letter >= first && letter <= last;
}

static int read_count(Format *format, int otherwise)
{
    if (!is_between(*format->at, '0', '9'))
        return otherwise;
    int64_t count = 0;
    while (is_between(*format->at, '0', '9')) {
        count = count * 10 + (*format->at++ - '0');
        if (count > INT_MAX)
            luaL_error(format->L, "integral size overflow");
        format->steps++;
    }
    return (int)count;
}

static size_t read_size(Format *format)
{
    int size;
    switch (format->option) {
    case 'b': case 'B': case 'x': return 1;
    case 'h': case 'H': return 2;
    case 'f': return 4;
    case 'l': case 'L': case 'T': case 'd': return 8;
    case 'c': return read_count(format, 1);
    case 'i': case 'I':
        size = read_count(format, 4);
        if (size > INTEGER_BYTES_MAX)
            luaL_error(format->L, "integral size %d is larger than limit of %d", size, INTEGER_BYTES_MAX);
        return size;
    default: return 0;
    }
}

/* Reads the next option. Returns 0 at the end. */
static int next_option(Format *format)
{
    if (*format->at == 0)
        return 0;
    count_steps(format->L, &format->steps, 1);
    format->option = *format->at++;
    format->size = read_size(format);
    return 1;
}

/* Returns the number of bytes between a position and the value of the current option. */
static size_t padding(const Format *format, uint64_t position)
{
    if (format->size == 0 || format->option == 'c')
        return 0;
    size_t unit = format->size < format->alignment ? format->size : format->alignment;
    return (unit - (position & (unit - 1))) & (unit - 1);
}

/* Applies an option that changes byte order or alignment. Raises an error if it is unknown. */
static void apply_option(Format *format)
{
    if (format->option == '<' || format->option == '>') {
        format->is_big_endian = format->option == '>';
    } else if (format->option == '!') {
        int alignment = read_count(format, DEFAULT_ALIGNMENT);
        if (alignment == 0 || (alignment & (alignment - 1)) != 0)
            luaL_error(format->L, "alignment %d is not a power of 2", alignment);
        format->alignment = alignment;
    } else if (format->option != ' ') {
        luaL_argerror(format->L, 1, lua_pushfstring(format->L, "invalid format option '%c'", format->option));
    }
}

/* Returns the place in the current value of the byte with a rank. The lowest byte has the rank 0. */
static size_t place_of(const Format *format, size_t rank)
{
    return format->is_big_endian ? format->size - 1 - rank : rank;
}

/* Returns the 64 bits to which Redis converts a number. */
static uint64_t unsigned_bits(double number)
{
    if (number >= 0x1p64)
        return 0;
    return number >= 0 ? (uint64_t)number : (uint64_t)truncated(number);
}

/* Bytes beyond the eighth are zero, even for negative numbers. */
static void put_bits(Output *out, const Format *format, uint64_t bits)
{
    char *to = reserve(out, format->size);
    for (size_t rank = 0; rank < format->size; rank++, bits >>= 8)
        to[place_of(format, rank)] = (char)bits;
    out->size += format->size;
}

static void put_string(Output *out, Format *format, int index)
{
    size_t size;
    const char *text = luaL_checklstring(out->L, index, &size);
    /* Redis names the next argument. */
    if (size < format->size)
        luaL_argerror(out->L, index + 1, "string too short");
    put_bytes(out, text, format->size != 0 ? format->size : size);
    if (format->option == 's')
        put_byte(out, 0);
    count_steps(out->L, &format->steps, size / STEP_BYTES);
}

static int pack(lua_State *L)
{
    Format format = format_argument(L);
    Output out;
    /* The first missing argument reads as nil, which ends the call before it reads the place of the output. */
    lua_pushnil(L);
    begin_output(L, &out);
    for (int index = 2; next_option(&format);) {
        for (size_t count = padding(&format, out.size); count > 0; count--)
            put_byte(&out, 0);
        switch (format.option) {
        case 'b': case 'B': case 'h': case 'H': case 'l': case 'L': case 'T': case 'i': case 'I':
            put_bits(&out, &format, unsigned_bits(luaL_checknumber(L, index++)));
            break;
        case 'f':
            put_bits(&out, &format, (Float){(float)luaL_checknumber(L, index++)}.bits);
            break;
        case 'd':
            put_bits(&out, &format, (Double){luaL_checknumber(L, index++)}.bits);
            break;
        case 'c': case 's':
            put_string(&out, &format, index++);
            break;
        case 'x':
            put_byte(&out, 0);
            break;
        default:
            apply_option(&format);
        }
    }
    lua_pushlstring(L, out.bytes, out.size);
    return 1;
}

/* Returns the low 64 bits of the current value. */
static uint64_t read_bits(const Format *format, const char *value)
{
    uint64_t bits = 0;
    for (size_t rank = format->size; rank > 0; rank--)
        bits = bits << 8 | (unsigned char)value[place_of(format, rank - 1)];
    return bits;
}

static double read_signed(const Format *format, const char *value)
{
    /* As in Redis, a shift by 64 bits or more starts again at 0. */
    uint64_t bits = read_bits(format, value), sign = UINT64_MAX << ((format->size * 8 - 1) & 63);
    return (double)(int64_t)((bits & sign) != 0 ? bits | sign : bits);
}

static void check_room(lua_State *L, size_t data_size, uint64_t position, uint64_t size)
{
    if (size > data_size || position > data_size - size)
        luaL_argerror(L, 2, "data string too short");
}

/* Pops the last result, which is the size for the option `c0`. The results lie above the index `bottom`. */
static uint64_t previous_size(lua_State *L, int bottom)
{
    if (lua_gettop(L) == bottom || !lua_isnumber(L, -1))
        luaL_error(L, "format 'c0' needs a previous size");
    uint64_t size = unsigned_bits(lua_tonumber(L, -1));
    lua_settop(L, -2);
    return size;
}

static int unpack(lua_State *L)
{
    Format format = format_argument(L);
    size_t data_size;
    const char *data = luaL_checklstring(L, 2, &data_size);
    uint64_t position = (uint64_t)optional_integer(L, 3, 1);
    if (position-- == 0)
        return luaL_argerror(L, 3, "offset must be 1 or greater");
    int bottom = lua_gettop(L);
    while (next_option(&format)) {
        uint64_t size = format.size;
        position += padding(&format, position);
        check_room(L, data_size, position, size);
        luaL_checkstack(L, 2, "too many results");
        const char *value = data + position, *end;
        switch (format.option) {
        case 'b': case 'h': case 'l': case 'i':
            lua_pushnumber(L, read_signed(&format, value));
            break;
        case 'B': case 'H': case 'L': case 'T': case 'I':
            lua_pushnumber(L, (double)read_bits(&format, value));
            break;
        case 'f':
            lua_pushnumber(L, (Float){.bits = (uint32_t)read_bits(&format, value)}.number);
            break;
        case 'd':
            lua_pushnumber(L, (Double){.bits = read_bits(&format, value)}.number);
            break;
        case 'c':
            if (size == 0)
                size = previous_size(L, bottom);
            check_room(L, data_size, position, size);
            lua_pushlstring(L, value, size);
            break;
        case 's':
            end = memchr(value, 0, data_size - position);
            if (end == NULL)
                return luaL_error(L, "unfinished string in data");
            lua_pushlstring(L, value, end - value);
            size = end - value + 1;
            break;
        case 'x':
            break;
        default:
            apply_option(&format);
        }
        position += size;
        count_steps(L, &format.steps, size / STEP_BYTES);
    }
    lua_pushnumber(L, (double)(int64_t)(position + 1));
    return lua_gettop(L) - bottom;
}

static int packed_size(lua_State *L)
{
    Format format = format_argument(L);
    uint64_t position = 0;
    while (next_option(&format)) {
        position += padding(&format, position) + format.size;
        if (format.option == 's')
            return luaL_argerror(L, 1, "option 's' has no fixed size");
        if (format.option == 'c' && format.size == 0)
            return luaL_argerror(L, 1, "option 'c0' has no fixed size");
        if (!is_between(format.option, '0', '9') && !is_between((char)(format.option | 32), 'a', 'z'))
            apply_option(&format);
    }
    lua_pushnumber(L, (double)position);
    return 1;
}

void fill_struct(lua_State *L)
{
    static const Function functions[] = {{"pack", pack}, {"unpack", unpack}, {"size", packed_size}, {NULL, NULL}};
    lua_pushnil(L);
    add_functions(L, functions);
}
