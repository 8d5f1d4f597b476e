/* The script library `bit`: the C form of bits.py. */

#include "library.h"

static uint32_t bits_at(lua_State *L, int index)
{
    /* After this addition, the low 32 bits of the mantissa are those of the nearest integer. */
    Double sum = {luaL_checknumber(L, index) + 0x1.8p52};
    return (uint32_t)sum.bits;
}

static int push_bits(lua_State *L, uint32_t bits)
{
    lua_pushnumber(L, (int32_t)bits);
    return 1;
}

static int tobit(lua_State *L)
{
    return push_bits(L, bits_at(L, 1));
}

static int bnot(lua_State *L)
{
    return push_bits(L, ~bits_at(L, 1));
}

static int bswap(lua_State *L)
{
    return push_bits(L, __builtin_bswap32(bits_at(L, 1)));
}

/* Defines a function that combines all its arguments. Of several wrong ones after the first, Redis names the last. */
#define COMBINATION(name, operator)                            \
    static int name(lua_State *L)                              \
    {                                                          \
        uint32_t bits = bits_at(L, 1);                         \
        for (int i = lua_gettop(L); i > 1; i--)                \
            bits = bits operator bits_at(L, i);                \
        return push_bits(L, bits);                             \
    }

COMBINATION(band, &)
COMBINATION(bor, |)
COMBINATION(bxor, ^)

/* Defines a function that moves `bits` by `count` places. */
#define SHIFT(name, result)                  \
    static int name(lua_State *L)            \
    {                                        \
        uint32_t bits = bits_at(L, 1);       \
        uint32_t count = bits_at(L, 2) & 31; \
        return push_bits(L, result);         \
    }

SHIFT(lshift, bits << count)
SHIFT(rshift, bits >> count)
SHIFT(arshift, (uint32_t)((int32_t)bits >> count))
SHIFT(rol, bits << count | bits >> (-count & 31))
SHIFT(ror, bits >> count | bits << (-count & 31))

static int tohex(lua_State *L)
{
    char text[8];
    uint32_t bits = bits_at(L, 1);
    /* With 64 bits, the lowest number can be negated. */
    int64_t wanted = lua_gettop(L) > 1 ? (int32_t)bits_at(L, 2) : 8;
    const char *digits = wanted < 0 ? "0123456789ABCDEF" : "0123456789abcdef";
    size_t size = wanted < -8 || wanted > 8 ? 8 : (size_t)(wanted < 0 ? -wanted : wanted);
    for (size_t i = size; i > 0; i--, bits >>= 4)
        text[i - 1] = digits[bits & 15];
    lua_pushlstring(L, text, size);
    return 1;
}

void fill_bit(lua_State *L)
{
    static const Function functions[] = {
        {"tobit", tobit}, {"bnot", bnot}, {"bswap", bswap}, {"band", band}, {"bor", bor}, {"bxor", bxor},
        {"lshift", lshift}, {"rshift", rshift}, {"arshift", arshift}, {"rol", rol}, {"ror", ror}, {"tohex", tohex},
        {NULL, NULL},
    };
    lua_pushnil(L);
    add_functions(L, functions);
}
