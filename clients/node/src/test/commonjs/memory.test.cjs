const locks = require("redis-lock-client");
const { MemoryServer } = require("redis-lock-client/testing");
const addCases = require("./fake-timers.cjs");

addCases({ test, expect, beforeEach, afterEach, timers: jest, locks, MemoryServer });
