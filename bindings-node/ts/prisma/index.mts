// For `import`: the same module that `require` returns, so that there is one of each class.
export { PrismaQuorumlite, type PrismaQuorumliteConfig } from "./index.js";
