throw new Error(process.env['MISSING_SERVER']);
