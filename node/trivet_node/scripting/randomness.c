/* math.random and math.randomseed of scripts: the C form of randomness.py. OWN_STATE has the 48 bits of drand48. */

#include <math.h>

#include "library.h"

static int random_number(lua_State *L)
{
    uint64_t *state = lua_touserdata(L, UPVALUE(OWN_STATE));
    *state = (*state * 0x5DEECE66D + 0xB) & 0xFFFFFFFFFFFF;
    double fraction = (double)((*state >> 17) % INT32_MAX) / INT32_MAX;
    int count = lua_gettop(L);
    if (count == 0) {
        lua_pushnumber(L, fraction);
        return 1;
    }
    if (count > 2)
        return luaL_error(L, "wrong number of arguments");
    double smallest = count == 2 ? (int32_t)integer_argument(L, 1) : 1;
    double largest = (int32_t)integer_argument(L, count);
    if (smallest > largest)
        return luaL_argerror(L, count, "interval is empty");
    lua_pushnumber(L, floor(fraction * (largest - smallest + 1)) + smallest);
    return 1;
}

static uint64_t state_for(uint32_t seed)
{
    return (uint64_t)seed << 16 | 0x330E;
}

static int set_seed(lua_State *L)
{
    uint64_t *state = lua_touserdata(L, UPVALUE(OWN_STATE));
    *state = state_for((uint32_t)integer_argument(L, 1));
    return 0;
}

void fill_math(lua_State *L)
{
    static const Function functions[] = {{"random", random_number}, {"randomseed", set_seed}, {NULL, NULL}};
    *(uint64_t *)lua_newuserdata(L, sizeof(uint64_t)) = state_for(0x1234ABCD);
    add_functions(L, functions);
}
