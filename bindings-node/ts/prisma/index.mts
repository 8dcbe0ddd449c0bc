// For `import`: the same module that `require` gives, so that there is one of each class.
export { PrismaQuorumlite, type PrismaQuorumliteConfig } from "./index.js";
