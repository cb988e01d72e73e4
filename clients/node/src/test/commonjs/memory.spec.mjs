import * as locks from "redis-lock-client";
import { MemoryServer } from "redis-lock-client/testing";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import addCases from "./fake-timers.cjs";

addCases({ test, expect, beforeEach, afterEach, timers: vi, locks, MemoryServer });
